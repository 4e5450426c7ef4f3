//! Erlang and Elixir clusters.

mod attached;
mod lab;
