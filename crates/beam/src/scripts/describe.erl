% A list with the Process report of P, or an empty list if it has ended. Reductions is a number or `total`.
% The report is a list of the fields in their order, because their names would nearly double the size of `top`.
Describe = fun(P, Reductions) ->
    [[node(), P, Name(P), {function, Origin(P)}, {function, F}, S, M, case Reductions of total -> R; _ -> Reductions end, Q,
      ProcessLabel(P),
      (proplists:get_value(bin_vheap_size, G) + proplists:get_value(bin_old_vheap_size, G)) * erlang:system_info(wordsize)]
     || [{_, F}, {_, S}, {_, M}, {_, R}, {_, Q}, {_, G}]
            <- [process_info(P, [current_function, status, memory, reductions, message_queue_len, garbage_collection_info])]]
end,
