% Ranks processes. The interpreter is slow, so everything that is done for each process is done by compiled functions
% of `lists`. Working in chunks keeps the heap small.
Chunks = fun Split(Pids, Left) when Left > 4000 -> {Some, Rest} = lists:split(4000, Pids), [Some | Split(Rest, Left - 4000)];
             Split(Pids, _) -> [Pids]
end,
Everyone = fun() -> Pids = lists:delete(self(), processes()), Chunks(Pids, length(Pids)) end,
% [{{Item, Value}, Pid}]. A process that has ended has `undefined`, which sorts lowest.
Measure = fun(Pids, Item) ->
    lists:zip(lists:zipwith(fun erlang:process_info/2, Pids, lists:duplicate(length(Pids), Item)), Pids)
end,
Highest = fun(Measured, N) -> lists:sublist(lists:reverse(lists:keysort(1, Measured)), N) end,
Rank = fun(Item, N) -> Highest(lists:append([Highest(Measure(Pids, Item), N) || Pids <- Everyone()]), N) end,
