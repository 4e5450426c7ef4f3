% Traces the calls of Pattern by Traced (a pid, or `processes`), for Duration milliseconds or Count events.
%
% Three processes take part. The tracer only counts and forwards; once it has ended, the node stops producing events.
% This worker formats them and sends them to Owner, which can block. The janitor sets the trace up, and removes it when
% either of them ends for any reason. It is linked to nothing, and never waits for the network.
Worker = self(),
[{_, Guard}, Heap] = process_info(Worker, [parent, max_heap_size]),
{Module, Function, Arity} = Pattern,
code:ensure_loaded(Module) =:= {module, Module} orelse throw({not_found, [<<"there is no module ">>, Module]}),
Functions = [{Module, F, A} || {F, A} <- Module:module_info(functions),
                               Function =:= '_' orelse F =:= Function, Arity =:= '_' orelse A =:= Arity],
Functions =:= [] andalso throw({not_found, [<<"no function matches ">>, {function, Pattern}]}),
% The condition always holds. It marks the specification as muster's.
Spec = [{'_', [{is_atom, muster}], [{exception_trace} || Returns]}],
InUse = {refused, [<<"another trace is running, and before OTP 27 a node can only have one: try again when it has ended">>]},
HasSessions = list_to_integer(erlang:system_info(otp_release)) >= 27,
HasSessions orelse begin
    % A trace that has just been ended may still be cleaning up.
    Previous = monitor(process, muster_trace),
    receive {'DOWN', Previous, _, _, _} -> ok after 2000 -> throw(InUse) end,
    Distinct = fun(Of, Item) -> lists:usort(lists:zipwith(fun erlang:trace_info/2, Of, lists:duplicate(length(Of), Item))) end,
    Settings = Distinct([new_processes | processes()], tracer) ++ Distinct(Functions, all),
    Settings -- [undefined, {tracer, []}, {all, false}, {all, undefined}] =:= [] orelse throw(InUse)
end,
Forward = fun Forward(0) -> Worker ! {ended, count};
    Forward(Left) ->
        receive
            time -> Worker ! {ended, time};
            {trace_ts, _, call, {Module, _, _}, _} = Event -> Worker ! Event, Forward(Left - 1);
            {trace_ts, _, _, {Module, _, _}, _, _} = Event -> Worker ! Event, Forward(Left - 1);
            % Without sessions, the patterns of others fire too. They count, so that the load stays bounded.
            _ -> Forward(Left - 1)
        end
end,
Tracer = spawn_opt(erlang, apply, [Forward, [Count]], [link, {priority, high}, {message_queue_data, on_heap}, Heap]),
Janitor = fun() ->
    [monitor(process, P) || P <- [Tracer, Worker]],
    Own = [P || Traced =:= processes, P <- [self(), Worker, Guard, Tracer]],
    Await = fun() ->
        Worker ! started,
        erlang:send_after(Duration, Tracer, time),
        receive {'DOWN', _, _, _, _} -> exit(Tracer, kill) end
    end,
    catch if HasSessions ->
        Session = trace:session_create(muster, Tracer, []),
        try
            trace:process(Session, if is_pid(Traced) -> Traced; true -> all end, true, [call, timestamp]),
            [trace:process(Session, P, false, [call]) || P <- Own],
            trace:function(Session, Pattern, Spec, [local]),
            Await()
        after trace:session_destroy(Session)
        end;
    true ->
        register(muster_trace, self()),
        erlang:trace(Traced, true, [call, timestamp, {tracer, Tracer}]),
        [erlang:trace(P, false, [call]) || P <- Own],
        erlang:trace_pattern(Pattern, Spec, [local]),
        Await(),
        % The flags of processes end with their tracer. A pattern that someone has replaced is theirs.
        case [F || F <- Functions, erlang:trace_info(F, match_spec) =:= {match_spec, Spec}] of
            Functions -> erlang:trace_pattern(Pattern, false, [local]);
            Ours -> [erlang:trace_pattern(F, false, [local]) || F <- Ours]
        end
    end
end,
{_, Cleaned} = spawn_opt(Janitor, [monitor, {priority, high}]),
receive
    started -> ok;
    {'DOWN', Cleaned, _, _, _} ->
        unlink(Tracer),
        exit(Tracer, kill),
        throw({refused, [<<"the trace could not be started: the process has ended, or another trace has just begun">>]})
end,
Send = fun(Line) -> erlang:send(Owner, Line#{node => node()}, [noconnect]) end,
Send(#{kind => started, text => {join, [<<"tracing ">>, {function, Pattern}]}}),
Report = fun(Kind, P, {Mega, Seconds, Micro}, Parts) ->
    Send(#{kind => Kind, pid => P, at_us => (Mega * 1000000 + Seconds) * 1000000 + Micro, text => {join, Parts}})
end,
Write = fun(Term, Share) -> Format(Term, Language, ?ITEM_CHARS_MAX div Share, false) end,
Separator = case atom_to_binary(Module) of <<"Elixir.", _/binary>> -> <<".">>; _ -> <<":">> end,
Relay = fun Relay() ->
    receive
        {trace_ts, P, call, {_, F, Arguments}, At} ->
            Written = lists:join(<<", ">>, [Write(A, length(Arguments)) || A <- Arguments]),
            Report(call, P, At, [Module, Separator, F, <<"(">>, {join, Written}, <<")">>]),
            Relay();
        {trace_ts, P, return_from, F, Value, At} ->
            Report(return, P, At, [{function, F}, <<" returned ">>, Write(Value, 1)]),
            Relay();
        {trace_ts, P, exception_from, F, {Class, Reason}, At} ->
            Report(exception, P, At, [{function, F}, <<" failed with ">>, Class, <<": ">>, Write(Reason, 1)]),
            Relay();
        {ended, Limit} -> receive {'DOWN', Cleaned, _, _, _} -> Limit end
    end
end,
Relay().
