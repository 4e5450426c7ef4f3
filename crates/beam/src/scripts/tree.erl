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
% The children of P, and a note.
Expand = fun(undefined, _, _) -> {[], <<"is not running">>};
    (restarting, _, _) -> {[], <<"is restarting">>};
    (_, Type, Depth) when Type =/= supervisor; Depth >= DepthMax -> {[], undefined};
    (P, _, _) ->
        case IsSupervisor(P) andalso Children(P, ?COPIED_BYTES_MAX, 5, Timeout div 5) of
            false -> {[], <<"cannot be asked for its children">>};
            {unknown, Why} -> {[], {join, Why}};
            {ok, All} when length(All) > ?CHILDREN_MAX ->
                {lists:sublist(All, ?CHILDREN_MAX), {join, [<<"has ">>, length(All) - ?CHILDREN_MAX, <<" more children">>]}};
            {ok, All} -> {lists:reverse(All), undefined}
        end
end,
Walk = fun Walk([], _, Entries) -> {Entries, []};
    Walk(_, 0, Entries) -> {Entries, [node()]};
    Walk([{App, Depth, Id, P, Type} | Rest], Left, Entries) ->
        {Below, Note} = Expand(P, Type, Depth),
        Entry = #{node => node(), application => App, depth => Depth, name => Name(P), note => Note,
                  id => if Id =:= undefined -> Id; true -> ShowId(Id) end,
                  pid => if is_pid(P) -> P; true -> undefined end, supervisor => Type =:= supervisor},
        Walk([{App, Depth + 1, I, C, T} || {I, C, T, _} <- Below] ++ Rest,
             case erlang:monotonic_time(millisecond) < Until of true -> Left - 1; false -> 0 end, [Entry | Entries])
end,
Starts = [{App, 0, undefined, P, case IsSupervisor(P) of true -> supervisor; false -> worker end} || {App, P} <- Tops],
{Reversed, Truncated} = Walk(Starts, ?TREE_ENTRIES_MAX, []),
#{entries => lists:reverse(Reversed), truncated => Truncated, silent => []}.
