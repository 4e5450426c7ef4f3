% A list with the Process report of P, or an empty list if it has ended.
Describe = fun(P) ->
    [#{node => node(), pid => P, name => Name(P), initial_call => {function, Origin(P)},
       current_function => {function, F}, status => S, memory_bytes => M, reductions => R, queue => Q}
     || [{_, F}, {_, S}, {_, M}, {_, R}, {_, Q}]
            <- [process_info(P, [current_function, status, memory, reductions, message_queue_len])]]
end,
