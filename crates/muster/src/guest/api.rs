//! Calls that outlast a restart of the node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use base::ErrorCode::Busy;
use clap::ArgMatches;
use frontends::cli::as_typed;
use rpc::OpError;

use crate::client::Client;
use crate::requests::{Request, decode};
use crate::terminal;

/// How long a call is repeated.
const OUTAGE_MAX: Duration = Duration::from_secs(300);
const OUTAGE_TOLD_AFTER: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub(crate) struct Api {
    pub client: Arc<Client>,
    /// Until a call has succeeded, an unreachable node is a mistake and not an outage.
    reached: Arc<AtomicBool>,
}

impl Api {
    pub fn new(address: &str, args: &ArgMatches) -> Api {
        let client = crate::remote::client_of(address, args);
        Api { client: client.into(), reached: Arc::default() }
    }

    pub fn once<R: Request>(&self, request: &R) -> Result<R::Output, OpError> {
        let spec = R::spec();
        let answer = self.client.value(spec, &request.input()).map_err(|error| as_typed(spec, error))?;
        self.reached.store(true, Ordering::SeqCst);
        decode(spec, &answer)
    }

    /// For calls that may be repeated.
    pub fn retrying<R: Request>(&self, request: &R) -> Result<R::Output, OpError> {
        let mut failing_since = None;
        let mut told = false;
        loop {
            let error = match self.once(request) {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let may_pass = error.code == Busy || (error.code.is_outage() && self.reached.load(Ordering::SeqCst));
            let lasted = failing_since.get_or_insert_with(Instant::now).elapsed();
            if !may_pass || lasted > OUTAGE_MAX {
                return Err(error);
            }
            if lasted > OUTAGE_TOLD_AFTER && !told {
                told = true;
                terminal::complain(&format!("muster: still trying: {error}"));
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }
}

/// The bytes in a field of an answer.
pub(crate) fn bytes(base64: &str) -> anyhow::Result<Vec<u8>> {
    Ok(data_encoding::BASE64.decode(base64.as_bytes())?)
}
