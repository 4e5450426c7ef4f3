% Restarts the child Pid. If Child is {Text, Readings}, Pid is the supervisor and Child names the id.
Supervisor = case {Child, process_info(Pid, parent)} of
    {_, undefined} -> throw({not_found, [Pid, <<" has ended">>]});
    {undefined, {parent, Parent}} -> Parent;
    _ -> Pid
end,
case Origin(Supervisor) of
    {Kind, _, _} when Kind =:= supervisor; Kind =:= supervisor2 -> ok;
    _ when Child =:= undefined -> throw({refused, [Label(Pid), <<" is not the child of a supervisor">>]});
    _ -> throw({refused, [Label(Pid), <<" is not a supervisor">>]})
end,
lists:member(Name(Supervisor), [{name, kernel_sup}, {name, net_sup}])
    andalso throw({refused, [<<"the children of ">>, Name(Supervisor), <<" are part of the runtime system">>]}),
Siblings = case Children(Supervisor, ?COPIED_BYTES_MAX, 10, Timeout div 2) of
    {ok, Listed} -> Listed;
    {unknown, Why} -> throw({refused, [<<"the supervisor ">>, Label(Supervisor), <<" ">> | Why]})
end,
Matching = case Child of
    undefined -> [Found || {_, _, _, _} = Found <- [lists:keyfind(Pid, 2, Siblings)]];
    {Text, Readings} -> [Found || {I, _, _, _} = Found <- Siblings,
                                  lists:member(I, Readings) orelse is_atom(I) andalso atom_to_binary(I) =:= Text]
end,
Matching =:= [] andalso throw({not_found, [Label(Supervisor), <<" has no such child; its children are: ">>
    | lists:join(<<", ">>, [ShowId(I) || {I, _, _, _} <- lists:sublist(Siblings, 20)])]}),
[{ChildId, Old, _, _} | _] = Matching,
ChildId =:= undefined andalso throw({refused,
    [Label(Supervisor), <<" is a dynamic supervisor, which cannot restart a child on request: kill the child instead">>]}),
case supervisor:get_childspec(Supervisor, ChildId) of
    {ok, #{restart := temporary}} ->
        throw({refused, [ShowId(ChildId), <<" is temporary: once it stops, its supervisor forgets how to start it">>]});
    _ -> ok
end,
% Both requests are queued at once, so the child is started again even if this worker is ended while it shuts down.
[_, Restart] = lists:zipwith(fun gen_server:send_request/2, [Supervisor, Supervisor],
                             [{terminate_child, ChildId}, {restart_child, ChildId}]),
case gen_server:wait_response(Restart, Timeout * 3 div 4) of
    {reply, Started} when element(1, Started) =:= ok ->
        #{node => node(), supervisor => Label(Supervisor), child => ShowId(ChildId),
          old_pid => if is_pid(Old) -> Old; true -> undefined end, new_pid => element(2, Started)};
    timeout -> throw({refused, [ShowId(ChildId), <<" is still stopping or starting; its supervisor will finish the restart">>]});
    {_, Failure} -> throw({refused, [ShowId(ChildId), <<" was stopped, but did not start again: ">>, Show(Failure)]})
end.
