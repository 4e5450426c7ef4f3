% The Limit highest processes by Item. With a Window, by their reductions within that many milliseconds.
{parent, Guard} = process_info(self(), parent),
Ranked = case Window of
    undefined -> [{P, #{}} || {_, P} <- Rank(Item, Limit + 1)];
    _ ->
        Before = maps:from_list(lists:append(
            [lists:zip(Pids, element(1, lists:unzip(Measure(Pids, Item)))) || Pids <- Everyone()])),
        receive after Window -> ok end,
        Gains = fun(Pids) ->
            Old = maps:with(Pids, Before),
            Changed = Measure(Pids, Item) -- lists:zip(maps:values(Old), maps:keys(Old)),
            Highest([{Now - Then, P} || {{_, Now}, P} <- Changed, {_, Then} <- [maps:get(P, Old, {new, 0})]], Limit + 1)
        end,
        [{P, #{reductions => N}} || {N, P} <- Highest(lists:flatmap(Gains, Everyone()), Limit + 1)]
end,
#{processes => [maps:merge(D, Gain) || {P, Gain} <- lists:sublist(lists:keydelete(Guard, 1, Ranked), Limit), D <- Describe(P)],
  total => erlang:system_info(process_count), silent => []}.
