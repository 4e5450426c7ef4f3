% Runs Source in a worker with a bounded heap. Kills it after Timeout, or when the link to Owner breaks.
% The outcome travels in the exit signal, so no worker is left once muster has its answer.
process_flag(trap_exit, true),
% Output and log events of called functions stay on the node.
group_leader(case whereis(user) of undefined -> whereis(init); User -> User end, self()),
Guard = self(),
Bytes = ?WORKER_HEAP_BYTES + ?WORKER_HEAP_BYTES_PER_PROCESS * erlang:system_info(process_count),
Heap = maps:map(
    fun(size, _) -> Bytes div erlang:system_info(wordsize); (Option, _) -> Option =/= error_logger end,
    maps:with([size, kill, error_logger, include_shared_binaries], element(2, process_info(Guard, max_heap_size)))),
Brief = fun(Term) -> list_to_binary(io_lib:format("~0P", [Term, 12], [{chars_limit, 300}])) end,
Worker = spawn_opt(fun() ->
    Guard ! {done, try
        {ok, Tokens, _} = erl_scan:string(binary_to_list(Source)),
        {ok, Script} = erl_parse:parse_exprs(Tokens),
        Given = try binary_to_term(Inputs, Decoding) catch _:_ -> throw({not_found, [<<"no such process">>]}) end,
        {value, Value, _} = erl_eval:exprs(Script, Given#{'Owner' => Owner, 'Timeout' => Timeout}, none),
        case erlang:external_size(Value) < ?FRAME_BYTES_MAX * 0.9 of true -> {ok, Value}; _ -> {killed} end
    catch
        {Kind, Parts} -> {Kind, {join, Parts}};
        _:Error -> {crashed, Brief(Error)}
    end}
end, [link, {max_heap_size, Heap}]),
Wait = fun Wait() ->
    receive
        renew -> Wait();
        {'EXIT', Worker, Why} ->
            receive {done, Outcome} -> Outcome
            after 0 -> if Why =:= killed -> {killed}; true -> {crashed, Brief(Why)} end
            end;
        {'EXIT', _, _} -> {timeout}
    after Timeout -> {timeout}
    end
end,
Answer = Wait(),
exit(Worker, kill),
exit({muster, Answer, nodes()}).
