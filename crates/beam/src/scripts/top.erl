% The Limit highest processes by Item. With a Window, by their reductions within that many milliseconds.
Own = [self(), element(2, process_info(self(), parent))],
Wanted = Limit + length(Own),
Ranked = case Window of
    undefined -> [{P, total} || {_, P} <- Rank(Item, 0, Wanted)];
    _ ->
        Before = maps:from_list(lists:append([lists:zip(Pids, Measure(Pids, Item)) || Pids <- Everyone()])),
        receive after Window -> ok end,
        Gains = fun(Pids) ->
            Old = maps:with(Pids, Before),
            Changed = lists:zip(Pids, Measure(Pids, Item)) -- maps:to_list(Old),
            Highest([{Now - Then, P} || {P, {_, Now}} <- Changed, {_, Then} <- [maps:get(P, Old, {new, 0})]], Wanted)
        end,
        [{P, Gain} || {Gain, P} <- Highest(lists:flatmap(Gains, Everyone()), Wanted)]
end,
#{processes => lists:sublist([D || {P, Gain} <- Ranked, not lists:member(P, Own), D <- Describe(P, Gain)], Limit),
  total => erlang:system_info(process_count), silent => []}.
