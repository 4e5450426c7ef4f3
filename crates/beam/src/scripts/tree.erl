% The supervision trees down to DepthMax: that of Root, those of Application, or all.
Until = erlang:monotonic_time(millisecond) + Timeout * 3 div 4,
Tops = if
    is_pid(Root) -> [{case application:get_application(Root) of {ok, Owning} -> Owning; _ -> undefined end, Root}];
    is_binary(Application) -> [Top || {App, _} = Top <- Roots(), atom_to_binary(App) =:= Application];
    true ->
        % Also the registered supervisors that were started outside of any application.
        InApplications = Roots(),
        InApplications ++ [{undefined, P} || N <- lists:sort(registered()), P <- [whereis(N)], is_pid(P),
            application:get_application(P) =:= undefined, not lists:keymember(P, 2, InApplications), IsSupervisor(P),
            {parent, Parent} <- [process_info(P, parent)], not IsSupervisor(Parent)]
end,
% The processes that P has spawned and is linked to. They stand in for the children of a supervisor that cannot be asked.
ByLinks = fun(P, Why) ->
    All = lists:sort(lists:append([Ls || {links, Ls} <- [catch process_info(P, links)]])),
    Own = [{undefined, C, case IsSupervisor(C) of true -> supervisor; false -> worker end, []}
           || C <- lists:sublist(All, ?CHILDREN_MAX), (catch process_info(C, parent)) =:= {parent, P}],
    More = [{join, [<<", of which it has ">>, length(All)]} || length(All) > ?CHILDREN_MAX],
    {Own, {join, Why ++ [{join, [<<"; children found by its links">> | More]} || Own =/= []]}, undefined}
end,
% A supervisor keeps the times of its latest restarts, in seconds, right after its intensity and period.
Intensity = fun Find(#{max_restarts := Max, max_seconds := Period, restarts := Times}) -> Find([Max, Period, Times]);
    Find(State) when is_tuple(State) -> Find(tuple_to_list(State));
    Find([Max, Period, Times | _]) when is_integer(Max), is_integer(Period), is_list(Times) ->
        Ages = [max(0, erlang:monotonic_time(second) - T) || T <- lists:sublist(Times, 1)],
        #{count => length(Times), last_s => hd(Ages ++ [undefined]), intensity => Max, period_s => Period};
    Find([_ | Rest]) -> Find(Rest)
end,
Restarts = fun(P) -> try Intensity(sys:get_state(P, Timeout div 5)) catch _:_ -> undefined end end,
% The children of P, a note, and its restarts.
Expand = fun(undefined, _, _) -> {[], <<"is not running">>, undefined};
    (restarting, _, _) -> {[], <<"is restarting">>, undefined};
    (_, Type, Depth) when Type =/= supervisor; Depth >= DepthMax -> {[], undefined, undefined};
    (P, _, _) ->
        case IsSupervisor(P) andalso Children(P, ?COPIED_BYTES_MAX, 5, Timeout div 5) of
            false -> ByLinks(P, [<<"cannot be asked">>]);
            {unknown, Why} -> ByLinks(P, Why);
            {ok, All} when length(All) > ?CHILDREN_MAX ->
                {lists:sublist(All, ?CHILDREN_MAX), {join, [<<"has ">>, length(All) - ?CHILDREN_MAX, <<" more children">>]}, Restarts(P)};
            {ok, All} -> {lists:reverse(All), undefined, Restarts(P)}
        end
end,
Walk = fun Walk([], _, Entries) -> {Entries, []};
    Walk(_, 0, Entries) -> {Entries, [node()]};
    Walk([{App, Depth, Id, P, Type} | Rest], Left, Entries) ->
        {Below, Note, Restarted} = Expand(P, Type, Depth),
        Entry = #{node => node(), application => App, depth => Depth, name => Name(P), note => Note,
                  label => ProcessLabel(P), restarts => Restarted,
                  id => if Id =:= undefined -> Id; true -> ShowId(Id) end,
                  pid => if is_pid(P) -> P; true -> undefined end, supervisor => Type =:= supervisor},
        Walk([{App, Depth + 1, I, C, T} || {I, C, T, _} <- Below] ++ Rest,
             case erlang:monotonic_time(millisecond) < Until of true -> Left - 1; false -> 0 end, [Entry | Entries])
end,
Starts = [{App, 0, undefined, P, case IsSupervisor(P) of true -> supervisor; false -> worker end} || {App, P} <- Tops],
{Reversed, Truncated} = Walk(Starts, ?TREE_ENTRIES_MAX, []),
#{entries => lists:reverse(Reversed), truncated => Truncated, silent => []}.
