% The registered name of a process, and what to call it in a message.
Name = fun(P) ->
    case catch process_info(P, registered_name) of {registered_name, N} -> {name, N}; _ -> undefined end
end,
Label = fun(P) -> case Name(P) of undefined -> P; N -> N end end,
% The function that a process was started with. Before OTP 26.2, finding it means copying the whole dictionary.
Origin = fun(P) ->
    Key = '$initial_call',
    Recorded = try process_info(P, {dictionary, Key}) catch _:_ ->
        catch process_info(P, memory) < {memory, ?COPIED_BYTES_MAX} andalso
            lists:keyfind(Key, 1, element(2, process_info(P, dictionary)))
    end,
    case {Recorded, catch process_info(P, initial_call)} of
        {{_, {M, F, A}}, _} when is_atom(M), is_atom(F), is_integer(A) -> {M, F, A};
        {_, {initial_call, Call}} -> Call;
        _ -> undefined
    end
end,
