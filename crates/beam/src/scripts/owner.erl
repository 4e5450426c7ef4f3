% The best name of a process that owns something.
KnownAs = fun(P) -> hd([N || N <- [Name(P), ProcessLabel(P), {function, Origin(P)}], N =/= undefined]) end,
