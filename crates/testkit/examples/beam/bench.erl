%% What the measured nodes run.
-module(bench).
-export([main/1, traffic/0]).

%% Spawns processes of different sizes, and halts when standard input is closed.
main([Count | Peers]) ->
    [spawn(fun() -> hold(lists:seq(1, rand:uniform(200))) end) || _ <- lists:seq(1, list_to_integer(Count))],
    [true = net_kernel:connect_node(list_to_atom(Peer)) || Peer <- Peers],
    garbage_collect(),
    io:format("ready~n"),
    io:get_line(""),
    halt().

hold(List) -> receive stop -> List end.

%% Bytes to and from hidden nodes so far.
traffic() ->
    lists:sum([Bytes || {Node, Socket} <- erlang:system_info(dist_ctrl), lists:member(Node, nodes(hidden)),
                        {ok, Counts} <- [inet:getstat(Socket, [recv_oct, send_oct])], {_, Bytes} <- Counts]).
