% Applies Action to Pid: kill, suspend, resume or send. Readings has the reason or message as each language reads it.
Report = #{node => node(), pid => Pid, name => Name(Pid)},
Refuse = fun(Why) -> throw({refused, [Label(Pid), Why]}) end,
is_process_alive(Pid) orelse throw({not_found, [Pid, <<" has ended">>]}),
% The processes up to kernel_sup are started while the node boots, and the node cannot do without them.
IsVital = Pid =< whereis(kernel_sup)
    orelse lists:member(process_info(Pid, parent), [{parent, whereis(S)} || S <- [kernel_sup, net_sup]]),
IsVital andalso lists:member(Action, [kill, suspend])
    andalso Refuse(<<" is part of the runtime system: the whole node would stop. If you mean that, call init:stop">>),
case Action of
    send -> Pid ! maps:get(Native, Readings);
    kill ->
        Monitor = monitor(process, Pid),
        exit(Pid, maps:get(Native, Readings)),
        receive {'DOWN', Monitor, _, _, _} -> ok after min(1000, Timeout div 2) -> ok end;
    _ ->
        % erlang:suspend_process/1 would work on any process, but only for as long as this worker lives.
        HandlesSys(Pid)
            orelse Refuse(<<" is not a gen_server or another OTP behaviour: only those can be suspended and resumed">>),
        try sys:Action(Pid, Timeout div 2)
        catch exit:_ when Action =:= suspend ->
                % The request stays in the queue, so it must be undone.
                catch sys:resume(Pid, 0),
                Refuse(<<" is busy or blocked, and was not suspended">>);
            exit:_ -> Refuse(<<" is busy or blocked, and did not answer">>)
        end
end,
Report#{alive => is_process_alive(Pid)}.
