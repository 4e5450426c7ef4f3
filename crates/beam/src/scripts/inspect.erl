% An Inspection of Pid. Viewers see it, so it must not contain messages, dictionary entries or arguments.
Peer = fun Peer({_, {Registered, Node}}) -> {join, [Node, <<"/">>, Registered]};
    Peer({_, P}) -> Peer(P);
    Peer(P) when is_pid(P) -> case Name(P) of undefined -> P; N -> {join, [P, <<" (">>, N, <<")">>]} end;
    Peer(Other) -> list_to_binary(io_lib:format("~w", [Other]))
end,
Peers = fun(All) ->
    lists:map(Peer, lists:sublist(All, ?ITEMS_MAX))
        ++ [{join, [<<"and ">>, length(All) - ?ITEMS_MAX, <<" more">>]} || length(All) > ?ITEMS_MAX]
end,
Frame = fun({M, F, A, Place}) ->
    {join, [{function, {M, F, if is_list(A) -> length(A); true -> A end}}
            | [{join, [<<" (">>, unicode:characters_to_binary(File), <<":">>, Line, <<")">>]}
               || {file, File} <- Place, {line, Line} <- Place]]}
end,
case {Describe(Pid, total),
      process_info(Pid, [parent, trap_exit, priority, links, monitors, monitored_by, current_stacktrace])} of
    {[Process], [{_, Parent}, {_, Traps}, {_, Priority}, {_, Links}, {_, Monitors}, {_, MonitoredBy}, {_, Stack}]} ->
        #{process => Process, parent => Parent, trap_exit => Traps, priority => Priority,
          application => case application:get_application(Pid) of {ok, App} -> {name, App}; _ -> undefined end,
          links => Peers(Links), monitors => Peers(Monitors), monitored_by => Peers(MonitoredBy),
          stack => lists:map(Frame, Stack)};
    _ -> throw({not_found, [Pid, <<" has ended">>]})
end.
