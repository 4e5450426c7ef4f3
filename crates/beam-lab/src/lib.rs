//! Real Erlang nodes for tests, with a network that can be cut.
