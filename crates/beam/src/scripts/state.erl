% The ProcessState of Pid. Each part can only be copied whole, so a large process is left alone.
Get = fun(Item) ->
    case process_info(Pid, Item) of {_, Value} -> Value; _ -> throw({not_found, [Pid, <<" has ended">>]}) end
end,
Empty = #{node => node(), pid => Pid, messages => [], dictionary => []},
case Get(memory) of
    Bytes when Bytes > ?COPIED_BYTES_MAX ->
        Empty#{notes => [{join, [<<"the process is too large to be copied safely: ">>, Bytes bsr 20, <<" MiB">>]}]};
    _ ->
        {Messages, Dictionary} = {Get(messages), Get(dictionary)},
        {State, Notes} = try HandlesSys(Pid) andalso {ok, sys:get_state(Pid, min(5000, Timeout div 2))} of
            {ok, Term} -> {{lines, Format(Term, Native, ?RESULT_CHARS_MAX, true)}, []};
            false -> {undefined, [<<"no state: the process is not a gen_server or another OTP behaviour">>]}
        catch _:_ -> {undefined, [<<"no state: the process is busy or blocked, and did not answer">>]}
        end,
        Empty#{state => State,
               messages => lists:map(Show, lists:sublist(Messages, ?ITEMS_MAX)),
               dictionary => lists:map(Show, lists:sublist(Dictionary, ?ITEMS_MAX)),
               notes => Notes ++ [{join, [length(All) - ?ITEMS_MAX, <<" more ">>, What, <<" are not shown">>]}
                                  || {All, What} <- [{Messages, messages}, {Dictionary, <<"dictionary entries">>}],
                                     length(All) > ?ITEMS_MAX]}
end.
