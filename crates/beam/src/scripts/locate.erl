% The pid that Process stands for. It may be on another node.
Found = case Process of
    {global, Key} -> global:whereis_name(Key);
    {via, Registry, Key} -> catch Registry:whereis_name(Key);
    _ when is_atom(Process) -> whereis(Process);
    _ -> Process
end,
is_pid(Found) andalso (node(Found) =/= node() orelse is_process_alive(Found)) orelse throw({not_found, []}),
Found.
