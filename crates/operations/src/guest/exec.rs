//! `vm.exec`: run a command in a virtual machine.

use base::ErrorCode;
use futures::future::{Either, select};
use guest_protocol::limits::{COLLECTED_BYTES_MAX, WAIT_MS_MAX};
use guest_protocol::{Action, Chunk};
use ports::Ports;
use records::Encoding;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The error of a command that has run out of time quotes so much of the end of each stream.
const QUOTED_BYTES_MAX: usize = 4 << 10;

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// The VM.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    #[serde(flatten)]
    process: super::GuestCommandInput,
    /// All of its input.
    #[serde(default)]
    stdin: String,
    /// How the data is written. Text loses what is not UTF-8.
    #[serde(default)]
    encoding: Encoding,
    /// Kill the command after so many seconds; by default 30.
    #[schemars(range(min = 1, max = 600))]
    #[expect(dead_code, reason = "the pipeline makes it the call's deadline")]
    timeout_s: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
struct Output {
    /// 128 plus the number of a signal that ended it; 127 if it was not found.
    exit_code: i32,
    stdout: String,
    stderr: String,
    /// Whether a stream had more than 1 MiB, and the rest is missing.
    truncated: bool,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/vms/{name}/exec");
    Operation::new("vm.exec", "Run a command in a virtual machine", route, run)
        .docs(
            "The command line streams input and output, passes signals on and ends with the exit code of the command. \
             Over HTTP, the call returns once the command has ended, and kills it after `timeout_s`; `command start` is \
             for longer ones.",
        )
        .examples(&[Example { command: "muster vm exec web -- ps", says: "list its processes" }])
        .idempotency(Idempotency::Keyed)
        .positional(&["name"])
        .trailing("command")
        .timeout_field("timeout_s")
        .short(&[("env", 'e'), ("user", 'u'), ("workdir", 'w')])
        .local(&[("env", rpc::Local::Environment)])
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let (name, id) = (&input.name, &super::new_id(&call)?);
    let stdin = input.encoding.decode("stdin", input.stdin)?;
    let process = input.process.checked()?;
    super::act(&call, name, id, Action::Start { process, terminal: None }).await?;
    let (fed, collected) =
        (Box::pin(feed(&call, name, id, &stdin)), Box::pin(collect(&call, name, id, input.encoding)));
    let outcome = match select(fed, collected).await {
        Either::Left((Ok(()), collected)) => collected.await,
        Either::Left((Err(error), _)) => Err(error),
        Either::Right((outcome, _)) => outcome,
    };
    // If this fails, the command expires.
    let _ = super::act(&call, name, id, Action::Close).await;
    outcome
}

async fn feed(call: &Call<Ports>, name: &str, id: &str, stdin: &[u8]) -> Result<(), OpError> {
    let (mut offset, mut closed) = (0, false);
    while !closed {
        let bytes = stdin.get(offset as usize..).unwrap_or_default().to_vec();
        (offset, closed) = super::write(call, name, id, Chunk { offset, bytes }, true).await?;
    }
    Ok(())
}

async fn collect(call: &Call<Ports>, name: &str, id: &str, encoding: Encoding) -> Result<Output, OpError> {
    let (mut streams, mut offsets) = ([Vec::new(), Vec::new()], [0; 2]);
    let mut tails = [Vec::new(), Vec::new()];
    while super::wait_within(call, WAIT_MS_MAX) > 0 {
        let (chunks, exit_code) = super::read(call, name, id, offsets, WAIT_MS_MAX).await?;
        offsets = chunks.each_ref().map(Chunk::end);
        for ((stream, tail), chunk) in streams.iter_mut().zip(&mut tails).zip(chunks) {
            tail.extend_from_slice(&chunk.bytes);
            tail.drain(..tail.len().saturating_sub(QUOTED_BYTES_MAX));
            stream.extend(chunk.bytes);
            stream.truncate(COLLECTED_BYTES_MAX);
        }
        if let Some(exit_code) = exit_code {
            let [stdout, stderr] = streams.map(|bytes| super::encode(&bytes, encoding));
            let truncated = offsets.iter().any(|offset| *offset > COLLECTED_BYTES_MAX as u64);
            return Ok(Output { exit_code, stdout, stderr, truncated });
        }
    }
    let quoted = ["stdout", "stderr"].into_iter().zip(tails).filter(|(_, tail)| !tail.is_empty());
    let quoted: String =
        quoted.map(|(name, tail)| format!("; its {name} ends with {:?}", super::encode(&tail, encoding))).collect();
    Err(OpError::new(ErrorCode::DeadlineExceeded, format!("the command did not end in time and is killed{quoted}"))
        .hint("allow up to 600 s with `timeout_s`, or use `command start`, which has no limit"))
}
