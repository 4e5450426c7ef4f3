%% A small application: the supervisor shop_sup with the server cart, which keeps the messages that it gets.
-module(shop).
-export([start/2, stop/1, init/1, handle_call/3, handle_info/2, price/1, hoard/1, flood/0]).

start(_Type, _Arguments) -> supervisor:start_link({local, shop_sup}, ?MODULE, supervisor).

stop(_State) -> ok.

init(supervisor) ->
    Cart = #{id => cart, start => {gen_server, start_link, [{local, cart}, ?MODULE, cart, []]}},
    {ok, {#{intensity => 100}, [Cart]}};
init(cart) ->
    {ok, []}.

handle_call(items, _From, Items) -> {reply, Items, Items}.

handle_info(Item, Items) -> {noreply, [Item | Items]}.

price(Count) -> 3 * Count.

%% Spawns a process that leads its node in memory, reductions and queue length.
hoard(Messages) ->
    Caller = self(),
    Pid = spawn(fun() ->
        Data = lists:seq(1, 500000),
        [lists:sum(Data) || _ <- lists:seq(1, 40)],
        Caller ! hoarded,
        receive stop -> Data end
    end),
    [Pid ! Number || Number <- lists:seq(1, Messages)],
    receive hoarded -> Pid end.

%% Spawns a process whose queue keeps growing.
flood() ->
    Grow = fun Grow() ->
        [self() ! Number || Number <- lists:seq(1, 100)],
        receive stop -> ok after 100 -> Grow() end
    end,
    register(flooded, spawn(Grow)).
