//! Commands and consoles of guests. Each call is passed to the VM's host; no node keeps anything between calls.

mod close;
pub(crate) mod console_read;
mod console_write;
mod exec;
pub(crate) mod input;
pub(crate) mod output;
mod resize;
mod signal;
mod start;

use base::{NodeId, VmId};
use data_encoding::{BASE64, HEXLOWER};
use guest_protocol::limits::{CHUNK_BYTES_MAX, WAIT_MS_MAX};
use guest_protocol::{Action, Answer, Chunk, Process};
use ports::{GuestCommand, Ports};
use records::Encoding;
use rpc::{Call, Limits, OpError, Operation, Permission, READ_ERRORS, Scope};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::random;
use crate::vm_lookup::{GUEST_ERRORS, locate};

/// How much of a call's time is kept for the way back.
const ANSWER_RESERVE_MS: u64 = 500;

#[derive(Serialize, JsonSchema)]
struct CommandId {
    /// The command's id.
    id: String,
}

pub(crate) fn operations() -> impl Iterator<Item = Operation<Ports>> {
    let limits = Limits { concurrent: 256, per_second: 5_000, burst: 5_000, ..Limits::default() };
    let all = [
        close::operation(),
        console_read::operation(),
        console_write::operation(),
        exec::operation(),
        input::operation(),
        output::operation(),
        resize::operation(),
        signal::operation(),
        start::operation(),
    ];
    all.into_iter().map(move |one| {
        let one = one.permission(Permission::Operate).names(&["name"]);
        one.scope(Scope::Owner).errors(READ_ERRORS).errors(GUEST_ERRORS).limits(limits)
    })
}

/// Like [`locate`], for a caller who acts inside the guest, and so needs all of its roles.
async fn enter(call: &Call<Ports>, name: &str) -> Result<(NodeId, VmId), OpError> {
    let (node, id) = locate(call, name).await?;

    let metadata = call.context.core.metadata();
    let vm = metadata.vms.get(&id).ok_or_else(|| crate::vm_lookup::missing(&metadata, name))?;
    crate::rights::require_vm_roles(call, &vm.spec)?;
    if let Some(job) = vm.spec.attempt().and_then(|of| metadata.jobs.get(&of.job))
        && let Some(each) = &job.spec.each
    {
        crate::rights::authorize_topics(call, &job.name, each)?;
    }
    Ok((node, id))
}

async fn act(call: &Call<Ports>, name: &str, id: &str, action: Action) -> Result<Answer, OpError> {
    let (node, vm) = enter(call, name).await?;
    let answer = call.context.hosts.call(node, call.deadline, GuestCommand { vm, id: id.to_owned(), action }).await;
    answer.map_err(|error| OpError::new(error.code, format!("VM {name}: {}", error.message)))
}

/// Returns how much the command has taken in all, and whether it takes no more.
async fn write(call: &Call<Ports>, name: &str, id: &str, mut chunk: Chunk, end: bool) -> Result<(u64, bool), OpError> {
    let end = end && chunk.bytes.len() <= CHUNK_BYTES_MAX;
    chunk.bytes.truncate(CHUNK_BYTES_MAX);
    match act(call, name, id, Action::Input { chunk, end }).await? {
        Answer::Input { offset, closed } => Ok((offset, closed)),
        _ => Err(nonsense(name)),
    }
}

/// Returns standard output, standard error and the exit code.
async fn read(
    call: &Call<Ports>,
    name: &str,
    id: &str,
    [stdout, stderr]: [u64; 2],
    wait_ms: u64,
) -> Result<([Chunk; 2], Option<i32>), OpError> {
    match act(call, name, id, Action::Output { stdout, stderr, wait_ms: wait_within(call, wait_ms) }).await? {
        Answer::Output { stdout, stderr, exit_code } => Ok(([stdout, stderr], exit_code)),
        _ => Err(nonsense(name)),
    }
}

fn nonsense(name: &str) -> OpError {
    OpError::failed_precondition(format!("the guest agent of VM {name} gave an invalid answer"))
}

fn longest_wait() -> u64 {
    WAIT_MS_MAX
}

fn wait_within(call: &Call<Ports>, wait_ms: u64) -> u64 {
    wait_ms.min(call.deadline.since(call.clock.now().mono).0.saturating_sub(ANSWER_RESERVE_MS))
}

fn new_id(call: &Call<Ports>) -> Result<String, OpError> {
    Ok(HEXLOWER.encode(&random::<8>(call)?))
}

#[derive(Deserialize, JsonSchema)]
struct GuestCommandInput {
    /// The program and its arguments; by default a shell.
    #[serde(default)]
    command: Vec<String>,
    /// A variable as NAME=VALUE, in addition to those of the VM's program.
    #[serde(default)]
    env: Vec<String>,
    /// USER or USER:GROUP, by name or number; by default that of the VM's program.
    user: Option<String>,
    /// The working directory; by default that of the VM's program.
    workdir: Option<String>,
}

impl GuestCommandInput {
    fn checked(self) -> Result<Process, OpError> {
        let GuestCommandInput { command: arguments, env, user, workdir } = self;
        if let Some(entry) = env.iter().find(|entry| entry.find('=').is_none_or(|at| at == 0)) {
            return Err(OpError::field("env", format!("must be NAME=VALUE, is {entry:?}")));
        }
        let process = Process { arguments, env, user: user.unwrap_or_default(), workdir: workdir.unwrap_or_default() };
        if wire::encode(&process).len() > CHUNK_BYTES_MAX {
            let problem = format!("may have {} with its environment", rpc::human::bytes(CHUNK_BYTES_MAX));
            return Err(OpError::field("command", problem));
        }
        Ok(process)
    }
}

fn encode(bytes: &[u8], encoding: Encoding) -> String {
    match encoding {
        Encoding::Text => String::from_utf8_lossy(bytes).into_owned(),
        Encoding::Base64 => BASE64.encode(bytes),
    }
}
