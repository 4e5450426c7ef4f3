% The Limit highest processes by Item. With a Window, by their reductions within that many milliseconds.
Own = [self(), element(2, process_info(self(), parent))],
Wanted = Limit + length(Own),
% The garbage collector knows how many words of binaries each heap refers to. Listing them could take gigabytes.
Alive = fun Alive(Pairs) -> case lists:keytake(undefined, 1, Pairs) of {_, _, Rest} -> Alive(Rest); false -> Pairs end end,
ByBinaries = fun(All) ->
    {Tagged, Pids} = lists:unzip(Alive(lists:zip(Measure(All, Item), All))),
    {_, Infos} = lists:unzip(Tagged),
    Words = fun(Key) -> lists:zipwith(fun proplists:get_value/2, lists:duplicate(length(Infos), Key), Infos) end,
    Highest(lists:zip(lists:zipwith(fun erlang:'+'/2, Words(bin_vheap_size), Words(bin_old_vheap_size)), Pids), Wanted)
end,
Ranked = case Window of
    _ when Item =:= garbage_collection_info -> [{P, total} || {_, P} <- Highest(lists:flatmap(ByBinaries, Chosen()), Wanted)];
    undefined -> [{P, total} || {_, P} <- Rank(Chosen(), Item, 0, Wanted)];
    _ ->
        Before = maps:from_list(lists:append([lists:zip(Pids, Measure(Pids, Item)) || Pids <- Chosen()])),
        receive after Window -> ok end,
        Gains = fun(Pids) ->
            Old = maps:with(Pids, Before),
            Changed = lists:zip(Pids, Measure(Pids, Item)) -- maps:to_list(Old),
            Highest([{Now - Then, P} || {P, {_, Now}} <- Changed, {_, Then} <- [maps:get(P, Old, {new, 0})]], Wanted)
        end,
        [{P, Gain} || {Gain, P} <- Highest(lists:flatmap(Gains, Chosen()), Wanted)]
end,
#{processes => lists:sublist([D || {P, Gain} <- Ranked, not lists:member(P, Own), D <- Describe(P, Gain)], Limit),
  total => erlang:system_info(process_count), silent => []}.
