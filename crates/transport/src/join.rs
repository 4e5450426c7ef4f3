//! Asking for membership: each seed of the token is called in turn, and again after a pause, until one decides.

use std::sync::Arc;
use std::time::{Duration, Instant};

use base::ErrorCode;
use dialling::{JoinRetries, Patience};
use wire::{Hello, HelloAck, HelloPurpose, JoinAccepted, JoinRequest, PROTOCOL_VERSION, Refusal, TokenSeed};

use crate::close;
use crate::dial::{DialError, duration, endpoint_addr, millis, say_hello};
use crate::error::{JoinError, SeedFailure};
use crate::limits::{JOIN_ANSWER_BYTES_MAX, JOIN_DEADLINE};
use crate::transport::Shared;

/// Beyond the cluster's own deadline, for the way there and back.
const MARGIN: Duration = Duration::from_secs(2);

/// How often each seed may be asked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rounds {
    One,
    Many,
}

/// Calls the seeds in order.
pub async fn join(
    shared: Arc<Shared>,
    seeds: Vec<TokenSeed>,
    request: JoinRequest,
    rounds: Rounds,
) -> Result<JoinAccepted, JoinError> {
    if seeds.is_empty() {
        return Err(JoinError::NoSeeds);
    }
    let versions = request.member.versions;
    let hello = Hello { protocol: PROTOCOL_VERSION, purpose: HelloPurpose::Join(Box::new(request)), versions };
    let began = Instant::now();
    let mut retries = JoinRetries::new(getrandom::u64().unwrap_or_default());
    loop {
        let mut failures = Vec::new();
        let mut was_answered = false;
        for seed in &seeds {
            let error = match ask(&shared, seed, &hello, retries.patience()).await {
                Ok(accepted) => return Ok(accepted),
                Err(DialError::Refused(refusal)) if is_final(refusal.code) => {
                    let address = seed.direct.join(", ");
                    tracing::warn!(address, code = %refusal.code, reason = refusal.reason, "the join was refused");
                    return Err(JoinError::Refused { endpoint: seed.endpoint, address, refusal });
                }
                Err(error) => error,
            };
            was_answered |= matches!(error, DialError::Refused(_) | DialError::Lost(_) | DialError::Busy);
            let addresses = seed.direct.join(", ");
            let reason = error.to_string();
            if shared.log.allow(format!("join {addresses} {reason}")).is_some() {
                tracing::warn!(endpoint = %seed.endpoint, addresses, reason, "a node from the join token did not accept this node");
            }
            failures.push(SeedFailure { addresses: seed.direct.clone(), reason });
        }
        let pause = retries.undecided(was_answered, millis(began.elapsed())).filter(|_| rounds == Rounds::Many);
        let Some(pause) = pause else { return Err(JoinError::Unreachable(failures)) };
        if shared.log.allow("join again".to_owned()).is_some() {
            tracing::info!("this node keeps asking to join");
        }
        tokio::time::sleep(duration(pause)).await;
    }
}

async fn ask(shared: &Shared, seed: &TokenSeed, hello: &Hello, patience: Patience) -> Result<JoinAccepted, DialError> {
    let addr = endpoint_addr(seed.endpoint, &seed.direct, seed.relay_url.as_deref())?;
    let conn = shared.connect(addr, patience).await?;
    let wait = Duration::from_millis(JOIN_DEADLINE.0) + MARGIN;
    let answer = say_hello(&conn, hello, JOIN_ANSWER_BYTES_MAX, wait).await;
    close::close(&conn, close::GOODBYE, "understood");
    match answer?.0 {
        HelloAck::Joined(accepted) => Ok(*accepted),
        HelloAck::Refused(refusal) => Err(DialError::Refused(refusal)),
        HelloAck::Welcome { .. } => Err(DialError::Refused(Refusal::new(
            ErrorCode::Internal,
            "it answered a joining node as if it were a member",
        ))),
    }
}

/// Whether another member would say the same. What depends on this one member, or on the moment, is worth a try
/// elsewhere.
fn is_final(code: ErrorCode) -> bool {
    let depends_on_member = matches!(
        code,
        ErrorCode::NotLeader
            | ErrorCode::NoLeader
            | ErrorCode::LeaderChanged
            | ErrorCode::ShuttingDown
            | ErrorCode::FailedPrecondition
            | ErrorCode::DiskFull
            | ErrorCode::Internal
    );
    !(code.is_transient() || depends_on_member)
}
