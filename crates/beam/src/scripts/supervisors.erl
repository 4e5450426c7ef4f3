% Any other server may crash if it is asked for its children.
IsSupervisor = fun(P) ->
    case Origin(P) of {M, _, _} -> lists:member(M, [supervisor, supervisor2, supervisor_bridge]); _ -> false end
end,
% {ok, Children}, or {unknown, Why}. A supervisor that waits for anything but a request is not asked: each attempt
% would leave a message in its queue. It is looked at up to Retries more times, since it may just be starting a child.
Children = fun Ask(P, MemoryMax, Retries, Wait) ->
    case process_info(P, [memory, status, current_function, message_queue_len]) of
        undefined -> {unknown, [<<"has ended">>]};
        [{_, Memory} | _] when Memory > MemoryMax -> {unknown, [<<"is too large to be asked for its children">>]};
        [_, {_, S}, {_, {M, _, _} = In}, {_, Queue}]
          when Queue > ?SUPERVISOR_QUEUE_MAX; S =:= suspended; S =:= waiting, M =/= gen_server, In =/= {erlang, hibernate, 3} ->
            if Retries > 0 -> receive after 20 -> Ask(P, MemoryMax, Retries - 1, Wait) end;
               S =:= running; S =:= runnable -> {unknown, [<<"is busy: it has ">>, Queue, <<" messages">>]};
               true -> {unknown, [<<"is blocked in ">>, {function, In}]}
            end;
        _ ->
            try {ok, gen_server:call(P, which_children, Wait)}
            catch exit:_ -> {unknown, [<<"does not answer">>]}
            end
    end
end,
% [{Application, Pid}]. An application master spawns a helper, which is linked to the top supervisor. Following the
% links works even while the application controller or a starting application does not answer.
Links = fun(P) -> [L || {links, Ls} <- [process_info(P, links)], L <- Ls, is_pid(L), node(L) =:= node()] end,
Roots = fun() ->
    [{App, Top} || [App, Master] <- lists:sort(ets:match(ac_tab, {{application_master, '$1'}, '$2'})), is_pid(Master),
                   Helper <- Links(Master), process_info(Helper, parent) =:= {parent, Master},
                   Top <- Links(Helper), Top =/= Master]
end,
