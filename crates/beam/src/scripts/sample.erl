% A NodeSample, with the processes to watch for restarts and the global names.
RunQueue = erlang:statistics(total_run_queue_lengths),
Info = fun erlang:system_info/1,
Memory = try erlang:memory([total, processes, binary, ets, atom, code]) catch _:_ -> lists:duplicate(6, {none, 0}) end,
Lookup = fun(Names, Where) ->
    Some = lists:sublist(lists:sort(Names), ?WATCHED_MAX),
    lists:zip(Some, lists:map(Where, Some))
end,
Written = fun(Id) when is_atom(Id) -> Id;
             (Id) -> unicode:characters_to_binary(io_lib:format("~0tp", [Id], [{chars_limit, 100}]))
end,
% Children without a name are watched as `supervisor/id`. On a slow node, the rest of the sample matters more.
Until = erlang:monotonic_time(millisecond) + Timeout div 4,
Walk = fun Walk([{Path, P} | Rest], Left, Seen) when Left > 0 ->
        Wait = Until - erlang:monotonic_time(millisecond),
        Listed = Wait > 0 andalso IsSupervisor(P) andalso Children(P, ?WATCHED_SUPERVISOR_BYTES_MAX, 0, Wait),
        Own = [{Path ++ [<<"/">>, Written(Id)], C, if is_pid(C) -> Name(C); true -> undefined end, Type}
               || {ok, All} <- [Listed], {Id, C, Type, _} <- lists:sublist(All, Left), Id =/= undefined],
        Below = [{case N of undefined -> L; _ -> [N] end, C} || {L, C, N, supervisor} <- Own, is_pid(C)],
        Walk(Rest ++ Below, Left - length(Own), Own ++ Seen);
    Walk(_, _, Seen) -> Seen
end,
Supervised = Walk([{[case Name(P) of undefined -> App; N -> N end], P} || {App, P} <- Roots(), App =/= kernel], ?WATCHED_MAX, []),
Unnamed = [{{join, L}, C} || {L, C, undefined, _} <- Supervised, is_pid(C)],
% Only applications with processes count. A distributed one runs on one node, and waits on the others.
Applications = lists:sort([A || [A, Master] <- ets:match(ac_tab, {{application_master, '$1'}, '$2'}), is_pid(Master)]),
Distributed = [element(1, D) || {ok, [_ | _] = Ds} <- [application:get_env(kernel, distributed)], D <- Ds, is_tuple(D)],
Loaded = lists:append(ets:match(ac_tab, {{loaded, '$1'}, '_'})),
Idle = [A || A <- Loaded -- (Applications ++ Distributed), {ok, {_, _}} <- [application:get_key(A, mod)]],
% The controller still lists an application that has crashed as started. A blocked controller is not asked twice.
Crashed = try
    {_, 0} = Idle =/= [] andalso process_info(whereis(application_controller), message_queue_len),
    Control = gen_server:call(application_controller, info, Timeout div 4),
    Lists = fun(Key, A) -> lists:keymember(A, 1, element(2, lists:keyfind(Key, 1, Control))) end,
    [A || A <- Idle, Lists(started, A), not Lists(running, A)]
catch _:_ -> []
end,
Globals = try Lookup(global:registered_names(), fun global:whereis_name/1) catch _:_ -> [] end,
#{watched => maps:from_list(Unnamed ++ Lookup(registered() -- [muster_trace], fun erlang:whereis/1)
                            ++ [{{join, [<<"{global,">>, Written(G), <<"}">>]}, P} || {G, P} <- Globals, is_pid(P), node(P) =:= node()]),
  children => [[S, erlang:phash2(L), C] || {L, C, _, _} <- Supervised, is_pid(C), {parent, S} <- [catch process_info(C, parent)], is_pid(S)],
  inventory => #{
    idle_applications => [{name, A} || A <- lists:sublist(Idle, ?WATCHED_MAX)],
    crashed_applications => [{name, A} || A <- lists:sublist(Crashed, ?WATCHED_MAX)],
    named_children => [{join, L} || {L, _, N, _} <- Supervised, N =/= undefined],
    idle_children => [{join, L} || {L, C, _, _} <- Supervised, not is_pid(C)],
    has_all_names => max(length(registered()), length(Globals)) < ?WATCHED_MAX},
  % Only the names of this node's own processes, with a hash because the text may be cut short.
  globals => [[{name, Written(G)}, erlang:phash2(G)] || {G, P} <- Globals, is_pid(P), node(P) =:= node()],
  sample => #{
    node => node(),
    otp => list_to_binary(Info(otp_release)),
    elixir => case application:get_key(elixir, vsn) of {ok, Version} -> list_to_binary(Version); _ -> undefined end,
    incarnation => {join, [list_to_binary(os:getpid()), <<"-">>, Info(creation)]},
    % Not statistics(wall_clock), which would reset a counter that the application may use.
    uptime_ms => erlang:convert_time_unit(erlang:monotonic_time() - Info(start_time), native, millisecond),
    sees => lists:sort(nodes()),
    memory => maps:from_list(lists:zip([total_bytes, processes_bytes, binary_bytes, ets_bytes, atom_bytes, code_bytes],
                                       element(2, lists:unzip(Memory)))),
    schedulers => Info(schedulers_online),
    run_queue => RunQueue,
    reductions => element(1, erlang:statistics(reductions)),
    processes => #{used => Info(process_count), limit => Info(process_limit)},
    ports => #{used => Info(port_count), limit => Info(port_limit)},
    atoms => #{used => Info(atom_count), limit => Info(atom_limit)},
    applications => [{name, A} || A <- lists:sublist(Applications, ?APPLICATIONS_MAX)],
    ets_tables => Info(ets_count),
    queues => [#{pid => P, name => Name(P), length => N} || {{_, N}, P} <- Rank(Everyone(), message_queue_len, 1, ?QUEUES_SAMPLED), N > 0]}}.
