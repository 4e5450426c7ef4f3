//! Erlang's distribution protocol, and what muster asks of Erlang nodes.
