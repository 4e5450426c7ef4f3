% Ranks processes. The interpreter is slow, so everything that is done for each process is done by compiled functions
% of `lists`. Working in chunks keeps the heap small.
Chunks = fun Split(Pids, Left) when Left > 4000 -> [lists:sublist(Pids, 4000) | Split(lists:nthtail(4000, Pids), Left - 4000)];
             Split(Pids, _) -> [Pids]
end,
Everyone = fun() -> Pids = processes(), Chunks(Pids, length(Pids)) end,
% [{Item, Value}]. A process that has ended has `undefined`, which sorts lowest.
Measure = fun(Pids, Item) -> lists:zipwith(fun erlang:process_info/2, Pids, lists:duplicate(length(Pids), Item)) end,
Highest = fun(Pairs, N) -> lists:sublist(lists:reverse(lists:keysort(1, Pairs)), N) end,
% [{{Item, Value}, Pid}]. A chunk without a value of at least Least is not even sorted.
Rank = fun(Among, Item, Least, N) ->
    Highest(lists:append([Highest(lists:zip(Values, Pids), N) || Pids <- Among, Values <- [Measure(Pids, Item)],
                                                                 lists:max(Values) >= {Item, Least}]), N)
end,
