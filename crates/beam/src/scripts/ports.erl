% The Limit highest ports by Item.
All = erlang:ports(),
% The runtime does not count all traffic of a socket, but its driver does.
Figure = fun(Port, Of) ->
    IsSocket = lists:member(erlang:port_info(Port, name), [{name, "tcp_inet"}, {name, "udp_inet"}, {name, "sctp_inet"}]),
    case [catch prim_inet:getstat(Port, [Stat]) || IsSocket, {I, Stat} <- [{input, recv_oct}, {output, send_oct}], I =:= Of] of
        [{ok, [{_, Bytes}]}] -> {Of, Bytes};
        _ -> erlang:port_info(Port, Of)
    end
end,
Values = [Figure(Port, Item) || Port <- All],
Address = fun(Driver, Port, End) ->
    case catch lists:suffix("_inet", Driver) andalso prim_inet:End(Port) of
        {ok, {Ip, Number}} when is_tuple(Ip) -> {join, [list_to_binary(inet:ntoa(Ip)), <<":">>, Number]};
        _ -> undefined
    end
end,
% The name of a spawned program is its command line, whose arguments and variables may be secret.
Program = fun(Driver) -> unicode:characters_to_binary(lists:sublist(hd(string:tokens(Driver, " \t\n=") ++ [""]), 200)) end,
#{ports => [#{node => node(), port => list_to_binary(port_to_list(Port)), driver => Program(Driver), owner => P,
              owner_name => KnownAs(P), local => Address(Driver, Port, sockname), remote => Address(Driver, Port, peername),
              input_bytes => In, output_bytes => Out, queue_bytes => Queued}
            || {_, Port} <- Highest(lists:zip(Values, All), Limit),
               [{_, Driver}, {_, P}, {_, In}, {_, Out}, {_, Queued}]
                   <- [[Figure(Port, I) || I <- [name, connected, input, output, queue_size]]]],
  total => length(All), silent => []}.
