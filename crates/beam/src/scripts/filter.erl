% Whether a name, which may be missing, contains a part that is given in lower case.
Contains = fun Contains(undefined, _) -> false;
    Contains({name, Atom}, Part) -> Contains(atom_to_binary(Atom), Part);
    Contains(Text, Part) -> is_binary(catch string:find(string:lowercase(Text), Part))
end,
% The processes of an application have its master as their group leader.
Masters = [{group_leader, M} || is_binary(Application), [A, M] <- ets:match(ac_tab, {{application_master, '$1'}, '$2'}),
                               atom_to_binary(A) =:= Application],
StartedWith = fun({M, F, A}) ->
        lists:any(fun(Sign) -> Contains(iolist_to_binary([atom_to_binary(M), Sign, atom_to_binary(F), $/, integer_to_binary(A)]), CallPart) end, ":.");
    (_) -> false
end,
Passes = fun(P) ->
    (Application =:= undefined orelse lists:member(process_info(P, group_leader), Masters))
        andalso (CallPart =:= undefined orelse StartedWith(Origin(P)))
        andalso (NamePart =:= undefined orelse Contains(Name(P), NamePart) orelse Contains(ProcessLabel(P), NamePart))
end,
% The processes that pass the filters, in chunks.
Chosen = case {Application, CallPart, NamePart} of
    {undefined, undefined, undefined} -> Everyone;
    _ -> Passed = [Some || Pids <- Everyone(), [_ | _] = Some <- [lists:filter(Passes, Pids)]], fun() -> Passed end
end,
