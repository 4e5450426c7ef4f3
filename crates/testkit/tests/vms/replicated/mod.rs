//! Replicated volumes.

mod blocks;
mod database;
mod features;
