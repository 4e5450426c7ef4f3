%% The application that the tests look at, and the loop through which they control a node without using distribution.
-module(shop).
-compile([export_all, nowarn_export_all]).

%% Evaluates each line of standard input, and halts when the test closes it.
main() ->
    ok = application:load({application, shop, [{mod, {shop, []}}]}),
    ok = application:start(shop),
    serve().

serve() ->
    case io:get_line("") of
        eof -> halt();
        Line ->
            {ok, Tokens, _} = erl_scan:string(unicode:characters_to_list([Line, "."])),
            {ok, Expressions} = erl_parse:parse_exprs(Tokens),
            {value, Value, _} = erl_eval:exprs(Expressions, []),
            io:format("~nresult: ~w~n", [Value]),
            serve()
    end.

start(_, _) -> supervisor(shop_sup).
stop(_) -> ok.

supervisor(Name) -> supervisor:start_link({local, Name}, shop, Name).
server(Name) -> gen_server:start_link({local, Name}, shop, server, []).
server() -> gen_server:start_link(shop, server, []).

init(shop_sup) ->
    {ok, {#{intensity => 100}, [
        #{id => cart, start => {shop, server, [cart]}, shutdown => infinity},
        #{id => {till, 1}, start => {shop, server, []}},
        #{id => once, start => {shop, server, [once]}, restart => temporary},
        #{id => pool, start => {shop, supervisor, [pool]}, type => supervisor}]}};
init(pool) ->
    {ok, {#{strategy => simple_one_for_one}, [#{id => any, start => {erlang, apply, []}}]}};
init(server) ->
    process_flag(trap_exit, true),
    put(password, hush),
    {ok, hush}.

handle_call(get, _, State) -> {reply, State, State}.
handle_cast(block, State) -> wait(), {noreply, State}.
handle_info(Message, _) -> {noreply, Message}.

wait() -> receive continue -> ignore end.
price(N) -> 100 div N.
tax(N) -> N.
spin() -> price(1), spin().
hoard(List) -> hoard([lists:seq(1, 1000) | List]).
hold(Length) -> put(held, lists:seq(1, Length)), wait().
queue(Name) -> element(2, process_info(whereis(Name), message_queue_len)).

%% The processes that muster has spawned, directly or not. Only they have these settings.
workers() ->
    [P || P <- processes(), P > whereis(shop_sup),
          [{_, Priority}, {_, #{size := Heap}}] <- [process_info(P, [priority, max_heap_size])],
          Priority =:= high orelse Heap > 0].

%% Whether anything of a trace of price/1 is left.
is_traced() ->
    case list_to_integer(erlang:system_info(otp_release)) >= 27 of
        true -> lists:keymember(muster, 1, trace:session_info(all));
        false -> erlang:trace_info({shop, price, 1}, traced) =/= {traced, false}
            orelse erlang:trace_info(new_processes, tracer) =/= {tracer, []}
    end.
