//! Calls that outlast a restart of the node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use base::ErrorCode::{Busy, LeaderChanged, NoLeader, NotLeader, ShuttingDown};
use clap::ArgMatches;
use frontends::cli::as_typed;
use operations::Ports;
use rpc::{OpError, Registry, Spec};
use serde_json::Value;

use crate::client::Client;
use crate::requests::{Flags, Request, decode};
use crate::terminal;

/// How long a call is repeated.
const OUTAGE_MAX: Duration = Duration::from_secs(300);
const OUTAGE_TOLD_AFTER: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub(super) struct Api {
    pub client: Arc<Client>,
    specs: Arc<[Spec]>,
    /// Until a call has succeeded, an unreachable node is a mistake and not an outage.
    reached: Arc<AtomicBool>,
}

impl Api {
    pub fn new(registry: &Registry<Ports>, address: &str, args: &ArgMatches) -> Api {
        let client = Client::new(address).with_deadline(args.get_one("deadline").copied());
        Api { client: client.into(), specs: registry.specs().cloned().collect(), reached: Arc::default() }
    }

    pub fn spec(&self, operation: &str) -> &Spec {
        self.specs.iter().find(|spec| spec.name == operation).expect("the operation is registered")
    }

    /// The fields of an operation that the command line has.
    pub fn flags(&self, operation: &str, args: &ArgMatches) -> Result<Flags, OpError> {
        let spec = self.spec(operation);
        match frontends::cli::fields(spec, args).map_err(|error| as_typed(spec, error))? {
            Value::Object(flags) => Ok(flags),
            _ => Ok(Flags::new()),
        }
    }

    pub fn once<R: Request>(&self, request: &R) -> Result<R::Output, OpError> {
        let spec = self.spec(R::OPERATION);
        decode(spec, &self.call_once(spec, &request.input())?)
    }

    /// For calls that may be repeated.
    pub fn retrying<R: Request>(&self, request: &R) -> Result<R::Output, OpError> {
        let spec = self.spec(R::OPERATION);
        decode(spec, &self.call_retrying(spec, &request.input())?)
    }

    fn call_once(&self, spec: &Spec, input: &Value) -> Result<Value, OpError> {
        let answer = self.client.value(spec, input).map_err(|error| as_typed(spec, error))?;
        self.reached.store(true, Ordering::SeqCst);
        Ok(answer)
    }

    fn call_retrying(&self, spec: &Spec, input: &Value) -> Result<Value, OpError> {
        let mut failing_since = None;
        let mut told = false;
        loop {
            let error = match self.call_once(spec, input) {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let outage =
                error.code.is_transient() || matches!(error.code, ShuttingDown | NoLeader | NotLeader | LeaderChanged);
            let may_pass = error.code == Busy || (outage && self.reached.load(Ordering::SeqCst));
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
pub(super) fn bytes(base64: &str) -> anyhow::Result<Vec<u8>> {
    Ok(data_encoding::BASE64.decode(base64.as_bytes())?)
}
