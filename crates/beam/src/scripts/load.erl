% Checks that the compiled module in Code can be loaded. Step `load` then loads it.
Binary = base64:decode(Code),
{Module, Md5} = case catch beam_lib:md5(Binary) of
    {ok, Found} -> Found;
    _ -> throw({invalid, [<<"the file is not a compiled module: give a complete .beam file">>]})
end,
Refuse = fun(Why) -> throw({refused, [Module | Why]}) end,
code:is_sticky(Module) andalso Refuse([<<" is part of the runtime system">>]),
File = atom_to_list(Module) ++ ".beam",
Prepared = case code:prepare_loading([{Module, File, Binary}]) of
    {ok, Ready} -> Ready;
    {error, [{_, on_load_not_allowed}]} -> Refuse([<<" has an on_load function, and needs a release upgrade">>]);
    {error, _} -> Refuse([<<" is damaged, or was compiled for a later release than OTP ">>, list_to_binary(erlang:system_info(otp_release))])
end,
Outcome = case erlang:module_loaded(Module) andalso Module:module_info(md5) of false -> added; Md5 -> unchanged; _ -> replaced end,
Outcome =:= unchanged orelse Purge orelse code:soft_purge(Module)
    orelse Refuse([<<" has processes that still run its version before the last; --purge kills them">>]),
Step =:= load andalso Outcome =/= unchanged andalso begin
    Purge andalso code:purge(Module),
    code:finish_loading(Prepared) =:= ok orelse Refuse([<<" was loaded by somebody else meanwhile: try again">>])
end,
#{node => node(), module => {name, Module}, outcome => Outcome}.
