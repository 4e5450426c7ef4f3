% The Limit largest ETS tables.
All = ets:all(),
Sizes = lists:zipwith(fun ets:info/2, All, lists:duplicate(length(All), memory)),
Report = fun(#{name := N, owner := P, type := Type, protection := Protection, size := Objects, memory := Words}) ->
    #{node => node(), name => {name, N}, owner => P, owner_name => KnownAs(P), kind => Type, protection => Protection,
      objects => Objects, memory_bytes => Words * erlang:system_info(wordsize)}
end,
#{tables => [Report(maps:from_list(Info)) || {_, T} <- Highest(lists:zip(Sizes, All), Limit), [_ | _] = Info <- [ets:info(T)]],
  total => length(All), silent => []}.
