//! A deterministic simulator of whole clusters, and the checkers that judge what they do.
//!
//! **Real:** `engine::NodeCore` of every node, and in it the journal, multiraft, the metadata and stream state machines,
//! the VM planner and reconciler; the codec of peer frames (every frame is encoded and decoded).
//!
//! With clients that contend for locks also the operations that they call, and the pipeline that carries those out (`api.rs`).
//! With transactions and consumer groups also their coordinators (`applications/`). With background work also the crates
//! `workers` and `backup` (`background/`).
//!
//! **Simulated:** the machines' clocks, disks, network connections and hypervisors; the driver that carries out effects
//! (`drive.rs`, which decides nothing, like the real one); clients. A run knows no real clock, no thread and no
//! randomness but its seed: the same seed gives a byte-identical trace.
//!
//! **Where the promise ends.** Faults stay inside what the design promises to survive:
//!
//! | fault | inside the promise | outside it |
//! |---|---|---|
//! | disk | latency, completions in any order, a stuck or full disk; one that fails to change what it should and says so (the node stops, and is started again); at a power loss every unsynced write is kept, lost or torn at 512-byte sectors, independently; a synced write may be partly there if its completion was not seen | losing what was synced |
//! | bits at rest | one at a time flips, in what lies below a durable mark: the node finds it by a checksum. If it is in records, their replica is rebuilt; otherwise the node stops, for good, or until it flips back (what was read was wrong, not what is there); the others go on without it, also if all of them lose power at that moment | flips above the last durable mark (in the last 100 ms before a crash): they look like a torn tail; flips on a majority |
//! | lost files | one file of a journal vanishes, is emptied, or is an older copy: the node refuses to start unless it lacks nothing, and gets the file back | an older copy that lacks only the last tick, or only what was written shortly before a power loss |
//! | network | loss, delay, repeated frames, reordering between channels and between peers, broken and flapping connections, one-way and two-way partitions; bits that flip in parts of checkpoints, which have a checksum from end to end | other frames changed (the transport is authenticated), frames of strangers |
//! | process | power loss or a kill (the machine goes on, with what was written and its VMs) at any moment, also the moment at which a rare state is reached, and again soon after; restart after any time, any number of nodes at once, pauses of any length, processes that run up to 30 ms late; what a process sent before its end may still arrive, and a killed one's write to the WAL may land a second after the restart, which waits for it | two processes on one data directory; a node that lost its disk and goes on as what it was, without asking to join (the real one does not start) |
//! | leadership | handed over on request, to whichever node, by one group or by all that a node leads (as before a stop) | |
//! | addresses | a node that starts again at another one; if another one has moved before, it is told where the others are | two nodes that moved, of which neither has heard of the other and nobody tells them |
//! | clock | any wall clock, jumps; one wall clock of three or more that is days off; monotonic clocks with any origin, seen to jump forward after a pause, up to 2% fast or slow | a monotonic clock that goes backwards |
//! | membership | joins, leaves, drains, removals and replacements (by a machine that joins for that, or by another member; by another one yet if that goes, too) at any time, also under load and faults; a machine is lost for good while every group can spare it or has just one other voter, and an operator says so; machines that went join as other nodes; who must not join is refused: lost machines that come back wiped, with their old key, and joiners with a token that is spent, has expired or was revoked | two machines lost for good before the first one's replicas are made anew |
//! | versions | nodes of two versions side by side; one after another is restarted as the newer one, and now and then goes back before or after the new version is active (then it stops, and is upgraded again) | a node that reads what its version does not know and goes on |
//! | VMs | machines that die, power themselves off, do not start, outlive the process that watched them, or fit nowhere; live moves that fail at any step | a machine of a removed node that runs on: an operator's word says that it does not |
//!
//! [`scale`] is a second, lighter world for hundreds of nodes, in which work takes time.
//!
//! A [`Mistake`] lies outside the line, on purpose: the tests plant them to show that the checkers notice.
//!
//! **One run:** node 0 forms the cluster and the others are admitted; clients create topics and VMs, produce, read and
//! wait at read points while the fault injector draws from its set; then faults stop, every node and every partition
//! that clients write to must accept writes within 10 virtual seconds (25, if the faults kept the cluster from forming
//! until then; 15 more while a node still has to go), and all nodes must converge. The checkers are in [`check`].

mod api;
mod applications;
mod background;
pub mod check;
mod clients;
mod command_names;
mod config;
mod consumers;
mod coverage;
mod departures;
pub mod disk;
mod drive;
mod durable;
mod engines;
mod explore;
mod failover;
mod finale;
mod formation;
mod intruders;
mod keyed;
mod locks;
mod lost_files;
mod mistake;
mod moves;
mod nemesis;
mod net;
mod node;
mod pairs;
pub mod pipelined;
pub mod plants;
mod queue;
mod reassignments;
pub mod records;
mod recovery;
mod requests;
mod revivals;
mod rot;
mod run;
pub mod scale;
mod schedule;
mod shared;
mod shrink;
mod stats;
mod swarm;
pub mod time;
mod timeline;
mod trace;
mod upgrades;
mod vmhost;
mod volumes;
mod watch;
mod workloads;
mod world;

pub use check::Violation;
pub use command_names::COMMANDS;
pub use config::{Fault, FaultSet, NODES_MAX, Only, SimConfig};
pub use coverage::marks_table;
pub use explore::Explorer;
pub use mistake::{Mistake, Seam};
pub use pairs::Pairs;
pub use recovery::{Forgotten, Lives, recover_in_the_middle};
pub use run::{Outcome, Sweep, commit, replay_command, run, sweep, sweep_watched};
pub use schedule::{Injection, Schedule, Shot};
pub use shrink::{Shrunk, TRIES_MAX, shrink};
pub use stats::Stats;
pub use workloads::{Workload, Workloads};

/// A run is made of small allocations.
/// The allocator is set in the library, so that the tests use it too.
#[global_allocator]
static ALLOCATOR: allocator::MiMalloc = allocator::MiMalloc;
