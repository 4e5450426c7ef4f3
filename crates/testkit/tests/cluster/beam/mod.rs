//! Erlang and Elixir clusters.

mod attached;
mod doctor;
mod lab;
mod nodes;
