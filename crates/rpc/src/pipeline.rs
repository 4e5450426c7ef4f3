//! How every call is carried out, whichever interface it came through.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;

use base::limits::IDEMPOTENCY_KEY_BYTES_MAX;
use base::{ErrorCode, Millis, Mono};
use futures::future::{BoxFuture, Either, FutureExt, select};
use futures::stream::{Stream, StreamExt};
use serde_json::Value;

use crate::authorize::{self, Guard, excerpt, require};
use crate::idempotency::{Claim, Results, Turn};
use crate::limit::{Limiter, Permit};
use crate::limits::OPERATION_LAST_WORD;
use crate::operation::{Call, ItemStream, Operation, Output, Prepared, Resolved};
use crate::{
    Authenticator, Clock, Credentials, Ended, Idempotency, Limits, Observer, Once, OpError, Permission, Principal,
    Record, Registry, Spec, Stage,
};

/// What any operation may fail with, because of the stages around its handler.
pub(crate) const PIPELINE_ERRORS: [ErrorCode; 6] = [
    ErrorCode::Internal,
    ErrorCode::InvalidArgument,
    ErrorCode::Unauthenticated,
    ErrorCode::PermissionDenied,
    ErrorCode::Busy,
    ErrorCode::DeadlineExceeded,
];

/// One call, as a frontend hands it in.
#[derive(Clone, Debug, Default)]
pub struct Invocation {
    /// Which frontend, for the audit trail.
    pub frontend: &'static str,
    /// The operation's name; need not exist.
    pub operation: String,
    pub credentials: Credentials,
    /// Unchecked.
    pub input: Value,
    /// How long the caller will wait. More than the operation's longest deadline is refused.
    pub deadline: Option<Millis>,
    /// Unchecked; ignored by operations that are idempotent anyway.
    pub idempotency_key: Option<String>,
}

/// Carries out calls. One per process, shared by its frontends.
pub struct Pipeline<C> {
    registry: Arc<Registry<C>>,
    context: Arc<C>,
    clock: Arc<dyn Clock>,
    authenticator: Arc<dyn Authenticator>,
    observer: Arc<dyn Observer>,
    limiter: Limiter,
    /// By address, and apart, so that strangers use up neither each other's limits nor the users' table.
    public_limiter: Limiter,
    results: Results,
    calls: AtomicU64,
}

impl<C: Send + Sync + 'static> Pipeline<C> {
    /// A pipeline that hands `context` to the handlers.
    pub fn new(
        registry: Arc<Registry<C>>,
        context: Arc<C>,
        clock: Arc<dyn Clock>,
        authenticator: Arc<dyn Authenticator>,
        observer: Arc<dyn Observer>,
    ) -> Self {
        Pipeline {
            registry,
            context,
            clock,
            authenticator,
            observer,
            limiter: Limiter::default(),
            public_limiter: Limiter::default(),
            results: Results::default(),
            calls: AtomicU64::new(0),
        }
    }

    /// The operations that it carries out.
    #[must_use]
    pub fn registry(&self) -> &Arc<Registry<C>> {
        &self.registry
    }

    /// Carries out one call. Dropping the future (or the stream that it gave) abandons the call; the observer is told
    /// in any case.
    ///
    /// # Errors
    /// Whatever stage refuses it, or what the handler failed with.
    pub async fn invoke(&self, invocation: Invocation) -> Result<Output, OpError> {
        let mut account = self.open_account(&invocation);
        let (principal, operation) =
            self.admit(&invocation, &mut account).await.map_err(|error| account.fail(error))?;
        let spec = operation.spec();
        account.record.stage = Stage::Validate;
        let once = once_of(spec, &principal, &invocation).map_err(|error| account.fail(error))?;
        check_deadline(spec, invocation.deadline).map_err(|error| account.fail(error))?;
        let allowed = invocation.deadline.unwrap_or_else(|| spec.deadline_for(&invocation.input));
        let mut prepared = operation.prepare(invocation.input).map_err(|error| account.fail(error))?;
        if spec.waits_long() && spec.guard != Guard::Public {
            prepared = until_revoked(prepared, self.authenticator.revoked(&principal, &invocation.credentials));
        }

        account.record.stage = Stage::RateLimit;
        let permit = self.permit(&principal, &invocation.credentials, spec, account.started);
        let permit = permit.map_err(|error| account.fail(error))?;
        let mut turn = None;
        if let (Some(once), Some(key)) = (&once, &invocation.idempotency_key) {
            match self.results.claim(&principal.name, spec.name, key, once.digest(), account.started) {
                Ok(Claim::First(first)) => turn = Some(first),
                Ok(Claim::Again(value)) => {
                    account.close(Ended::Replayed);
                    return Ok(Output::Value(value));
                }
                Err(error) => return Err(account.fail(error)),
            }
        }

        account.record.stage = Stage::Run;
        let call = Call {
            context: Arc::clone(&self.context),
            clock: Arc::clone(&self.clock),
            principal,
            deadline: account.started.plus(allowed),
            idempotency_key: invocation.idempotency_key,
            once,
            id: account.record.id,
            resolved: account.resolved.clone(),
        };
        match self.run(prepared, call, allowed, &mut account).await {
            Ok(output) => Ok(self.deliver(spec, output, permit, turn, account)),
            Err(error) => {
                account.record.undeclared =
                    !spec.errors.contains(&error.code) && !PIPELINE_ERRORS.contains(&error.code);
                Err(account.fail(error))
            }
        }
    }

    /// Whether somebody may have `what`, which is no operation, and who it is.
    ///
    /// # Errors
    /// As of an operation that needs this permission.
    pub async fn authorize(
        &self,
        credentials: &Credentials,
        what: &str,
        needed: impl Into<Option<Permission>>,
    ) -> Result<Principal, OpError> {
        let needed = needed.into();
        let (operation, credentials) = (what.to_owned(), credentials.clone());
        let invocation = Invocation { frontend: "rest", operation, credentials, ..Invocation::default() };
        let mut account = self.open_account(&invocation);
        let allowed = self.authenticator.authenticate(&invocation.credentials).await.and_then(|principal| {
            account.identify(&principal);
            needed.map_or(Ok(()), |needed| require(&principal, needed.role(), "")).map(|()| principal)
        });
        // The observer hears of refusals only.
        account.closed = allowed.is_ok();
        allowed.map_err(|error| account.fail(error))
    }

    /// Tells the observer of a request that the API has refused before it got here.
    pub fn report_refusal(&self, credentials: Credentials, what: &str, error: &OpError) {
        let invocation =
            Invocation { frontend: "rest", operation: what.to_owned(), credentials, ..Invocation::default() };
        self.open_account(&invocation).fail(error.clone());
    }

    /// Who asks, and may they.
    async fn admit(
        &self,
        invocation: &Invocation,
        account: &mut Account,
    ) -> Result<(Principal, &Operation<C>), OpError> {
        let operation = self.registry.get(&invocation.operation);
        let spec = operation.map(Operation::spec);
        if let Some(spec) = spec {
            account.describe(spec, &invocation.input);
        }
        let principal = if spec.is_some_and(|spec| spec.guard == Guard::Public) {
            self.authenticator.admit_public(&invocation.credentials).map(|()| Principal::nobody())?
        } else {
            self.authenticator.authenticate(&invocation.credentials).await?
        };
        account.identify(&principal);
        account.record.principal.take_if(|_| principal == Principal::nobody());
        let Some(operation) = operation else {
            let error = OpError::not_found(format!("there is no operation `{}`", account.record.operation));
            return Err(error.suggest(&invocation.operation, self.registry.specs().map(|spec| spec.name)));
        };
        authorize::check(&principal, operation.spec(), &invocation.input, &*self.authenticator)?;
        Ok((principal, operation))
    }

    fn permit(&self, principal: &Principal, from: &Credentials, spec: &Spec, now: Mono) -> Result<Permit, OpError> {
        match from.peer.filter(|_| spec.guard == Guard::Public) {
            Some(peer) => self.public_limiter.admit(&auth::network_of(peer).to_string(), spec.name, &spec.limits, now),
            None => self.limiter.admit(&principal.name, spec.name, &spec.limits, now),
        }
    }

    /// Runs the handler, isolated, until its deadline.
    async fn run(
        &self,
        prepared: Prepared<C>,
        call: Call<C>,
        allowed: Millis,
        account: &mut Account,
    ) -> Result<Output, OpError> {
        // What the handler waits for also gives up at the deadline, and its error says why. Leave it a moment to do so.
        let until = self.clock.sleep_until(call.deadline.plus(OPERATION_LAST_WORD));
        let grants = call.principal.grants.clone();
        // The handler's first lines run inside the future too, so that their panics are caught as well.
        let handler = AssertUnwindSafe(async move { prepared(call).await }).catch_unwind();
        match select(Box::pin(handler), until).await {
            Either::Left((Ok(result), _)) => result.map_err(|error| authorize::redact(&grants, error)),
            Either::Left((Err(panic), _)) => {
                account.record.panicked = true;
                Err(panicked(&account.record.operation, panic.as_ref()))
            }
            Either::Right(_) => Err(OpError::new(
                ErrorCode::DeadlineExceeded,
                format!("{} did not finish within {allowed}", account.record.operation),
            )
            .hint("it may have taken effect all the same: check before you retry")),
        }
    }

    fn deliver(&self, spec: &Spec, output: Output, permit: Permit, turn: Option<Turn>, mut account: Account) -> Output {
        match output {
            Output::Value(value) => {
                if let Some(turn) = turn.filter(|_| !spec.resumes) {
                    turn.keep(&value, self.clock.now().mono);
                }
                drop(permit);
                // A public operation that logs somebody in says in its output who that is.
                if account.record.principal.is_none() {
                    account.record.principal = value["user"].as_str().map(str::to_owned);
                }
                account.close(Ended::Ok);
                Output::Value(value)
            }
            Output::Stream(items) => Output::Stream(guarded(items, permit, account).boxed()),
        }
    }

    fn open_account(&self, invocation: &Invocation) -> Account {
        Account {
            started: self.clock.now().mono,
            clock: Arc::clone(&self.clock),
            observer: Arc::clone(&self.observer),
            closed: false,
            resolved: Resolved::default(),
            record: Record {
                id: self.calls.fetch_add(1, Ordering::Relaxed) + 1,
                frontend: invocation.frontend,
                operation: invocation.operation.chars().take(64).collect(),
                source: invocation.credentials.source(),
                ..Record::default()
            },
        }
    }
}

/// The same handler, which ends with its stream as soon as `revoked` is ready.
fn until_revoked<C: 'static>(prepared: Prepared<C>, revoked: BoxFuture<'static, OpError>) -> Prepared<C> {
    Box::new(move |call| {
        let ended = select(revoked, prepared(call)).map(|first| match first {
            Either::Left((error, _)) => Err(error),
            Either::Right((Ok(Output::Stream(mut items)), mut revoked)) => {
                // `guarded` asks for nothing after an error.
                let items = futures::stream::poll_fn(move |context| match revoked.poll_unpin(context) {
                    Poll::Ready(error) => Poll::Ready(Some(Err(error))),
                    Poll::Pending => items.poll_next_unpin(context),
                });
                Ok(Output::Stream(items.boxed()))
            }
            Either::Right((result, _)) => result,
        });
        ended.boxed()
    })
}

/// What makes the call known again, if it has a key and the operation heeds that. Without a key it costs nothing.
fn once_of(spec: &Spec, principal: &Principal, invocation: &Invocation) -> Result<Option<Once>, OpError> {
    let Some(key) = &invocation.idempotency_key else { return Ok(None) };
    if key.is_empty() || key.len() > IDEMPOTENCY_KEY_BYTES_MAX {
        let message =
            format!("an Idempotency-Key must have 1 to {IDEMPOTENCY_KEY_BYTES_MAX} bytes, this one has {}", key.len());
        return Err(OpError::invalid_argument(message));
    }
    let heeds = spec.idempotency == Idempotency::Keyed && !spec.streams;
    // Older nodes call every caller `local`, and a retry may go through one of them.
    let name = if principal.identity == auth::Identity::Anonymous { Principal::LOCAL } else { &principal.name };
    Ok(heeds.then(|| Once::of(name, spec.name, key, &invocation.input)))
}

fn check_deadline(spec: &Spec, asked: Option<Millis>) -> Result<(), OpError> {
    let Limits { deadline_max, .. } = spec.limits;
    if asked.is_none_or(|asked| asked <= deadline_max) {
        return Ok(());
    }
    let message = format!("the deadline of {} can be at most {}", spec.name, crate::human::duration(deadline_max.0));
    Err(OpError::invalid_argument(message).hint("name a shorter deadline, or none"))
}

fn panicked(operation: &str, panic: &(dyn std::any::Any + Send)) -> OpError {
    let text = panic
        .downcast_ref::<&str>()
        .map(|text| (*text).to_owned())
        .or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "no message".into());
    OpError::new(ErrorCode::Internal, format!("{operation} panicked: {text}"))
        .hint("this is a bug in muster: please report it and include the node's log")
}

/// The items of a stream, counted, with panics caught; holds the call's permit and closes its account at the end.
fn guarded(items: ItemStream, permit: Permit, account: Account) -> impl Stream<Item = Result<Value, OpError>> + Send {
    let items = AssertUnwindSafe(items).catch_unwind();
    futures::stream::unfold(Some((items, permit, account)), |state| async move {
        let (mut items, permit, mut account) = state?;
        match items.next().await {
            None => {
                account.close(Ended::Ok);
                None
            }
            Some(Ok(Ok(value))) => {
                account.record.items += 1;
                Some((Ok(value), Some((items, permit, account))))
            }
            Some(Ok(Err(error))) => Some((Err(account.fail(error)), None)),
            Some(Err(panic)) => {
                account.record.panicked = true;
                let error = panicked(&account.record.operation, panic.as_ref());
                Some((Err(account.fail(error)), None))
            }
        }
    })
}

/// A call's record while it is under way. Whatever way the call ends, the observer is told once.
struct Account {
    record: Record,
    started: Mono,
    clock: Arc<dyn Clock>,
    observer: Arc<dyn Observer>,
    closed: bool,
    resolved: Resolved,
}

impl Account {
    fn identify(&mut self, principal: &Principal) {
        self.record.principal = Some(principal.name.clone());
        self.record.method = Some(principal.identity.method());
        self.record.stage = Stage::Authorize;
    }

    fn describe(&mut self, spec: &Spec, input: &Value) {
        let record = &mut self.record;
        record.known = true;
        record.changes =
            spec.idempotency != Idempotency::Read || spec.changes_with.is_some_and(|field| !input[field].is_null());
        record.always_audited = spec.always_audited;
        for field in spec.object_fields().chain(spec.audited.iter().copied()) {
            let value = &input[field];
            if !value.is_null() && record.input.iter().all(|(known, _)| *known != field) {
                record.input.push((field, value.as_str().map_or_else(|| excerpt(&value.to_string()), excerpt)));
            }
        }
    }

    fn fail(&mut self, error: OpError) -> OpError {
        self.record.message = Some(error.message.clone());
        self.close(Ended::Failed(error.code));
        error
    }

    fn close(&mut self, ended: Ended) {
        if std::mem::replace(&mut self.closed, true) {
            return;
        }
        for (field, value) in self.resolved.lock().drain(..) {
            self.record.input.retain(|(given, _)| *given != field);
            self.record.input.push((field, value));
        }
        self.record.ended = ended;
        let now = self.clock.now().mono;
        self.record.took = now.since(self.started);
        self.record.took_ns = now.0.saturating_sub(self.started.0);
        self.observer.audit(&self.record);
        self.observer.metrics(&self.record);
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.close(Ended::Abandoned);
    }
}
