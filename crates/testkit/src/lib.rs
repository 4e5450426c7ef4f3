//! Real clusters of the built binary, for tests: processes, ports, disks, faults, stock clients.
//!
//! A [`Cluster`] starts `muster` as a user would, on free ports and in a temporary folder, and looks at it only through
//! its ports, its command line and its files. Nothing here sleeps for a while and hopes: [`wait_until`] polls a
//! condition under a deadline, and its error says what was seen instead. When a test fails, logs and data are kept and
//! the test says where.
//!
//! Invariants: this crate imports no other crate of muster but `linear`, which knows nothing of it. It ends only processes
//! that it started, and hypervisors and shims that work in a folder of its own; both by id.

mod apache_kafka;
mod binary;
mod buckets;
pub mod builds;
mod cluster;
mod enclave;
mod exposition;
pub mod guest_image;
mod http;
mod kcat;
mod large;
mod load;
mod loop_disk;
mod network;
mod node;
mod ports;
mod process;
pub mod raw_kafka;
mod repeats;
mod saved;
mod scratch;
pub mod seaweedfs;
mod shell;
mod small_disk;
pub mod squid;
pub mod tiers;
mod trickle;
mod usage;
mod vm_processes;
pub mod volumes;
mod wait;
pub mod web_load;

pub use apache_kafka::{Java, Kafka};
pub use binary::{binary_beside_test, copy_muster_binary, muster_binary, target_directory};
pub use buckets::Buckets;
pub use cluster::{Cluster, Folder};
pub use enclave::{Enclave, Network};
pub use exposition::{Labels, Scrape};
pub use http::{Answer, Api, Text, nobody_listened};
pub use kcat::{Kcat, Record};
pub use load::{Acknowledged, Given, Load, LoadPlan, Outcome, Produced, ReadBack, Watched, Written};
pub use loop_disk::{FileSystem, Frozen, LoopDisk};
pub use network::{Cuts, enter_own_network, in_own_network, rerun_in_own_network};
pub use node::{Node, Start};
pub use ports::{free_port, tcp_is_closed};
pub use process::{Finished, Process, Signal, run};
pub use repeats::{is_full, rounds};
pub use saved::save_in_every_way;
pub use scratch::keep_scratch_in_memory;
pub use shell::Shell;
pub use small_disk::SmallDisk;
pub use trickle::{Trickle, Trickled};
pub use usage::{anonymous_mib, cpu_time, peak_mib, reset_peak_memory, resident_mib, written_bytes};
pub use vm_processes::VmProcess;
pub use wait::{holds_for, wait_until};
