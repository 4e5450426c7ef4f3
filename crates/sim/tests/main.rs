//! The integration tests of `sim`, in one program, which is linked once.

mod background;
mod common;
mod compaction;
mod consensus_stats;
mod determinism;
mod engines;
mod failover;
mod founder;
mod joiner;
mod large;
mod locks;
mod moves;
mod reassignments;
mod recover;
mod rest;
mod rot;
mod seeds;
mod sharpness;
mod shrinking;
mod silent_loss;
mod swarm;
mod sweeps;
mod transactions;
mod upgrades;
mod write_once;
