//! What requests return. Pids are written as their own node prints them, `<0.123.0>`; those of another node as
//! `name@host/<0.123.0>`. Terms are written in Elixir on nodes that run Elixir, and in Erlang on others.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A node that did not answer.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Silent {
    /// The node's name.
    pub node: String,
    /// Why it did not answer.
    pub reason: String,
}

/// What processes are ranked by.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SortBy {
    #[default]
    Memory,
    Reductions,
    Queue,
    Binaries,
}

/// An Erlang process.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Process {
    // `describe.erl` relies on the order of the fields.
    /// The node that it runs on.
    pub node: String,
    /// Its pid on that node.
    pub pid: String,
    /// Its registered name.
    pub name: Option<String>,
    /// The function that it was started with.
    pub initial_call: String,
    /// The function that it is in.
    pub current_function: String,
    /// For example `running`, `waiting` or `suspended`.
    pub status: String,
    /// Its heap, stack and messages, without shared binaries.
    pub memory_bytes: u64,
    /// The work that it has done since its start, or within the window if one was given.
    pub reductions: u64,
    /// Messages in its queue.
    pub queue: u64,
    /// The label that it has given itself.
    #[serde(default)]
    pub label: Option<String>,
    /// The shared binaries that its heap refers to, including garbage. A binary counts for each reference.
    #[serde(default)]
    pub binary_bytes: Option<u64>,
}

/// The highest-ranking processes of all nodes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Top {
    /// Highest first.
    pub processes: Vec<Process>,
    /// Processes on the nodes that answered.
    pub total: u64,
    /// Nodes that did not answer.
    pub silent: Vec<Silent>,
}

/// Supervision trees.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Tree {
    /// By node and application. Each supervisor is followed by its children.
    pub entries: Vec<TreeEntry>,
    /// Nodes with more processes in their trees than are listed.
    pub truncated: Vec<String>,
    /// Nodes that did not answer.
    pub silent: Vec<Silent>,
}

/// A supervisor or worker.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TreeEntry {
    /// The node of the tree.
    pub node: String,
    /// The application that the tree belongs to.
    pub application: Option<String>,
    /// 0 for a root.
    pub depth: u32,
    /// Its child id. Roots and children of dynamic supervisors have none.
    pub id: Option<String>,
    /// Absent if the child is not running.
    pub pid: Option<String>,
    /// Its registered name.
    pub name: Option<String>,
    /// Whether it is a supervisor.
    pub supervisor: bool,
    /// Why it has no pid, or why children are missing.
    pub note: Option<String>,
    /// The label that it has given itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Of a supervisor that was asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarts: Option<Restarts>,
}

/// How often a supervisor has restarted children.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Restarts {
    /// At least so many: those that samples have shown since muster connected, or that the supervisor remembers.
    pub count: u64,
    /// Seconds since the last crash that it answered with a restart.
    pub last_s: Option<u64>,
    /// It gives up after more restarts than this within `period_s`.
    pub intensity: u64,
    pub period_s: u64,
}

/// A process in detail, without any of the application's data.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Inspection {
    /// The process.
    pub process: Process,
    /// The application that it belongs to.
    pub application: Option<String>,
    /// The process that spawned it.
    pub parent: Option<String>,
    /// Whether it receives exit signals as messages.
    pub trap_exit: bool,
    /// Its scheduling priority.
    pub priority: String,
    /// Linked processes and ports. A long list ends with the number of those left out.
    pub links: Vec<String>,
    /// What it monitors.
    pub monitors: Vec<String>,
    /// What monitors it.
    pub monitored_by: Vec<String>,
    /// Innermost call first, without arguments.
    pub stack: Vec<String>,
}

/// The application's data in a process.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ProcessState {
    /// The node that it runs on.
    pub node: String,
    /// Its pid on that node.
    pub pid: String,
    /// The state of its OTP behaviour.
    pub state: Option<String>,
    /// The oldest messages in its queue.
    pub messages: Vec<String>,
    /// Entries of its process dictionary.
    pub dictionary: Vec<String>,
    /// What is missing, and why.
    pub notes: Vec<String>,
}

/// The process that was killed, suspended, resumed or sent a message.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Affected {
    /// Its node.
    pub node: String,
    /// Its pid on that node.
    pub pid: String,
    /// The name that it was registered under.
    pub name: Option<String>,
    /// Whether it was alive afterwards. A process that traps exits can survive any reason but `kill`.
    pub alive: bool,
}

/// A child that was restarted.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Restarted {
    /// The supervisor's node.
    pub node: String,
    /// The supervisor's name or pid.
    pub supervisor: String,
    /// The child id.
    pub child: String,
    /// Absent if the child was not running.
    pub old_pid: Option<String>,
    /// Absent if its start function returned `ignore`.
    pub new_pid: Option<String>,
}

/// What a function returned.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Returned {
    /// The node that it ran on.
    pub node: String,
    /// The term, in the language in which the function was named.
    pub result: String,
}

/// What a line of a trace reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TraceKind {
    Started,
    Call,
    Return,
    Exception,
    Send,
    Receive,
    Spawn,
    Exit,
    Gc,
    Ended,
}

/// A line of a trace.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TraceEvent {
    /// The traced node.
    pub node: String,
    /// Each node's last line is `ended`. A node that could not be traced has no other.
    pub kind: TraceKind,
    /// Microseconds since 1970 on the node's clock.
    pub at_us: Option<u64>,
    /// The traced process.
    pub pid: Option<String>,
    /// The call with its arguments, the result, the message, or why the trace ended.
    pub text: String,
}
