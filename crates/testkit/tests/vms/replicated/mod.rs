//! Replicated volumes.

mod balancing;
mod blocks;
mod database;
mod features;
mod outages;
mod room;
