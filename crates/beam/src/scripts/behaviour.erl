% Whether a process handles system messages. Any other would keep them in its queue, or crash.
HandlesSys = fun(P) ->
    Stack = [M || {_, Frames} <- [process_info(P, current_stacktrace)], {M, _, _, _} <- Frames],
    % The innermost frames say nothing: any process can call a gen_server.
    Loops = case lists:reverse(Stack) of [proc_lib, Loop | _] -> [Loop]; _ -> [] end,
    {Module, Function, _} = case Origin(P) of undefined -> {none, none, 0}; Call -> Call end,
    Exports = fun erlang:function_exported/3,
    Loops =:= [sys] orelse Module =:= supervisor
        orelse [M || M <- [Module | Loops], Exports(M, system_continue, 3)] =/= []
        orelse Function =:= init andalso (Exports(Module, handle_call, 3) orelse Exports(Module, callback_mode, 0))
end,
