% The registered name of a process, and what to call it in a message.
Name = fun(P) ->
    case catch process_info(P, registered_name) of {registered_name, N} -> {name, N}; _ -> undefined end
end,
Label = fun(P) -> case Name(P) of undefined -> P; N -> N end end,
% {_, Value} if the dictionary of a process has the key. Before OTP 26.2, finding it means copying the whole dictionary.
Recorded = fun(P, Key) ->
    try process_info(P, {dictionary, Key}) catch _:_ ->
        catch process_info(P, memory) < {memory, ?COPIED_BYTES_MAX} andalso
            lists:keyfind(Key, 1, element(2, process_info(P, dictionary)))
    end
end,
LabelText = fun(Text) when is_binary(Text) -> binary:part(Text, 0, min(200, byte_size(Text)));
    (Term) -> unicode:characters_to_binary(io_lib:format("~0tp", [Term], [{chars_limit, 200}]))
end,
% The label that a process has given itself, with proc_lib:set_label/1 or as RabbitMQ does.
ProcessLabel = fun(P) ->
    case [L || Key <- ['$process_label', process_name], {Tag, L} <- [Recorded(P, Key)], Tag =/= 'EXIT', L =/= undefined] of
        [] -> undefined;
        [Term | _] -> LabelText(Term)
    end
end,
% The function that a process was started with.
Origin = fun(P) ->
    case {Recorded(P, '$initial_call'), catch process_info(P, initial_call)} of
        {{_, {M, F, A}}, _} when is_atom(M), is_atom(F), is_integer(A) -> {M, F, A};
        {_, {initial_call, Call}} -> Call;
        _ -> undefined
    end
end,
