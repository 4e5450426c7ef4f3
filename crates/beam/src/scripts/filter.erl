% Filters processes. The interpreter is slow, so compiled functions read a fact of each process, and only the distinct
% facts are judged by interpreted code.
Contains = fun(Text, Part) -> is_binary(catch string:find(string:lowercase(Text), Part)) end,
Each = fun(Of, Value) -> lists:duplicate(length(Of), Value) end,
Where = fun(Pids, Facts, Holds) ->
    Verdicts = maps:map(fun(Fact, _) -> (catch Holds(Fact)) =:= true end, maps:from_keys(Facts, [])),
    proplists:get_all_values(true, lists:zip(lists:zipwith(fun maps:get/2, Facts, Each(Facts, Verdicts)), Pids))
end,
HasLookup = element(1, catch process_info(self(), {dictionary, any})) =/= 'EXIT',
% For each process, {_, Value} of a key in its dictionary. Whole dictionaries are copied only a few at a time.
Entries = fun Entries(Pids, Key) when HasLookup -> Measure(Pids, {dictionary, Key});
    Entries([], _) -> [];
    Entries(Pids, Key) ->
        {Some, Rest} = lists:split(min(200, length(Pids)), Pids),
        try
            true = lists:sum(element(2, lists:unzip(Measure(Some, memory)))) < ?COPIED_BYTES_MAX,
            lists:zipwith3(fun lists:keyfind/3, Each(Some, Key), Each(Some, 1), element(2, lists:unzip(Measure(Some, dictionary))))
        catch error:_ -> [Recorded(P, Key) || P <- Some]
        end ++ Entries(Rest, Key)
end,
% The processes of an application have its master as their group leader.
InApplication = fun(Pids) when Application =:= undefined -> Pids;
    (Pids) ->
        Masters = [M || [A, M] <- ets:match(ac_tab, {{application_master, '$1'}, '$2'}), atom_to_binary(A) =:= Application],
        Where(Pids, Measure(Pids, group_leader), fun({_, Leader}) -> lists:member(Leader, Masters) end)
end,
IsCall = fun IsCall({{_, {M, F, A}}, _}) ->
        Text = fun(Sign) -> iolist_to_binary([atom_to_binary(M), Sign, atom_to_binary(F), $/, integer_to_binary(A)]) end,
        Contains(Text(":"), CallPart) orelse Contains(Text("."), CallPart);
    IsCall({_, {initial_call, _} = Call}) -> IsCall({Call, none})
end,
WithCall = fun(Pids) when CallPart =:= undefined -> Pids;
    (Pids) -> Where(Pids, lists:zip(Entries(Pids, '$initial_call'), Measure(Pids, initial_call)), IsCall)
end,
IsName = fun({Tag, Term}) -> Tag =/= 'EXIT' andalso Term =/= undefined andalso Contains(LabelText(Term), NamePart) end,
WithName = fun(Pids) when NamePart =:= undefined -> Pids;
    (Pids) -> lists:usort([P || Facts <- [Measure(Pids, registered_name), Entries(Pids, '$process_label'), Entries(Pids, process_name)],
                                P <- Where(Pids, Facts, IsName)])
end,
% The processes that pass the filters, in chunks.
Chosen = fun() -> [Some || Pids <- Everyone(), [_ | _] = Some <- [WithName(WithCall(InApplication(Pids)))]] end,
