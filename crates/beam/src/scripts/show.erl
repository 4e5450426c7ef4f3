% Terms as users read them. The node formats them, so that only the part that is shown leaves it, and so that Elixir's
% Inspect implementations can hide secrets.
Native = case whereis(elixir_sup) of undefined -> erlang; _ -> elixir end,
Format = fun(Term, In, Chars, Pretty) ->
    Text = case {In, Native} of
        {elixir, elixir} ->
            'Elixir.Kernel':inspect(Term, [{pretty, Pretty}, {limit, max(10, Chars div 40)}, {printable_limit, Chars}]);
        _ -> io_lib:format(if Pretty -> "~tp"; true -> "~0tp" end, [Term], [{chars_limit, Chars}])
    end,
    case unicode:characters_to_binary(Text) of
        Long when byte_size(Long) > 2 * Chars -> <<(binary:part(Long, 0, Chars))/binary, "...">>;
        Short -> Short
    end
end,
Show = fun(Term) -> Format(Term, Native, ?ITEM_CHARS_MAX, false) end,
ShowId = fun(Id) when is_atom(Id) -> {name, Id}; (Id) -> Format(Id, Native, 200, false) end,
