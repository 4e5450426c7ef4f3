% Applies Module:Function to Arguments, and writes the result in Language.
Called = {function, {Module, Function, length(Arguments)}},
try apply(Module, Function, Arguments) of
    Result -> #{node => node(), result => {lines, Format(Result, Language, ?RESULT_CHARS_MAX, true)}}
catch Class:Reason:Stack ->
    case {Reason, Stack} of
        {undef, [{Module, Function, Arguments, _} | _]} ->
            Others = [{join, [<<"; there is ">>, {function, {Module, F, A}}]}
                      || erlang:module_loaded(Module), {F, A} <- Module:module_info(exports), F =:= Function],
            throw({not_found, [Called, <<" is undefined or private">> | Others]});
        _ -> throw({refused, [Called, <<" failed with ">>, Class, <<": ">>, Format(Reason, Language, ?ITEM_CHARS_MAX, false)]})
    end
end.
