//! An operation: its spec and its handler.

use std::any::TypeId;
use std::future::Future;
use std::sync::Arc;

use base::{ErrorCode, Mono};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::render::Renderer;
use crate::schema::Schemas;
use crate::spec::{Example, FollowUp, Human, Idempotency, Limits, Method, Pages, Permission, Route, Scope, Spec};
use crate::{Clock, Column, Guard, Once, OpError, Principal, READ_ERRORS, WRITE_ERRORS, validate};

/// Items of a streaming output, as JSON.
pub type ItemStream = BoxStream<'static, Result<Value, OpError>>;
/// Items of a streaming output, as the handler makes them.
pub type Typed<T> = BoxStream<'static, Result<T, OpError>>;

/// What a call gave.
pub enum Output {
    Value(Value),
    Stream(ItemStream),
}

/// What a handler knows of the call that it carries out.
pub struct Call<C> {
    /// What the operations of this process work with.
    pub context: Arc<C>,
    pub clock: Arc<dyn Clock>,
    pub principal: Principal,
    /// After it nobody waits for the result any more (of a stream: for its first item to be under way).
    pub deadline: Mono,
    /// As given by the caller, checked for length.
    pub idempotency_key: Option<String>,
    /// With such a key: what makes its commands be carried out once in the cluster.
    pub once: Option<Once>,
    /// Of the call in this process, as in the audit trail.
    pub id: u64,
    pub(crate) resolved: Resolved,
}

/// Input fields as the handler understood them.
pub(crate) type Resolved = Arc<Mutex<Vec<(&'static str, String)>>>;

impl<C> Call<C> {
    /// Tells the audit trail what an input field stands for, such as one that was left out.
    pub fn resolved(&self, field: &'static str, value: &str) {
        self.resolved.lock().push((field, crate::authorize::excerpt(value)));
    }
}

pub(crate) type Prepared<C> = Box<dyn FnOnce(Call<C>) -> BoxFuture<'static, Result<Output, OpError>> + Send>;
type Bind<C> = Box<dyn Fn(Value) -> serde_json::Result<Prepared<C>> + Send + Sync>;

/// One operation over a context `C`.
#[must_use]
pub struct Operation<C> {
    pub(crate) spec: Spec,
    /// Decodes an input, and binds the handler to it.
    bind: Bind<C>,
}

impl<C: Send + Sync + 'static> Operation<C> {
    /// An operation with one output. What is not set afterwards is: `Read`, `Local`, default limits, no errors.
    pub fn new<I, O, F, Fut>(name: &'static str, summary: &'static str, route: (Method, &'static str), run: F) -> Self
    where
        I: DeserializeOwned + JsonSchema + Send + 'static,
        O: Serialize + JsonSchema + Send + 'static,
        F: Fn(Call<C>, I) -> Fut + Copy + Send + Sync + 'static,
        Fut: Future<Output = Result<O, OpError>> + Send + 'static,
    {
        let spec = spec(name, summary, route, Schemas::new(I::json_schema, O::json_schema), TypeId::of::<O>(), false);
        let bind: Bind<C> = Box::new(move |value| {
            let input: I = serde_json::from_value(value)?;
            Ok(Box::new(move |call| {
                Box::pin(async move { encoded(serde_json::to_value(run(call, input).await?)).map(Output::Value) })
            }))
        });
        Operation { spec, bind }
    }

    /// An operation whose output is a stream of items.
    pub fn streaming<I, T, F, Fut>(
        name: &'static str,
        summary: &'static str,
        route: (Method, &'static str),
        run: F,
    ) -> Self
    where
        I: DeserializeOwned + JsonSchema + Send + 'static,
        T: Serialize + JsonSchema + Send + 'static,
        F: Fn(Call<C>, I) -> Fut + Copy + Send + Sync + 'static,
        Fut: Future<Output = Result<Typed<T>, OpError>> + Send + 'static,
    {
        let spec = spec(name, summary, route, Schemas::new(I::json_schema, T::json_schema), TypeId::of::<T>(), true);
        let bind: Bind<C> = Box::new(move |value| {
            let input: I = serde_json::from_value(value)?;
            Ok(Box::new(move |call| {
                Box::pin(async move {
                    let items = run(call, input).await?;
                    Ok(Output::Stream(items.map(|item| encoded(serde_json::to_value(item?))).boxed()))
                })
            }))
        });
        Operation { spec, bind }
    }

    /// Checks an input against the schema, and binds the handler to it.
    pub(crate) fn prepare(&self, mut input: Value) -> Result<Prepared<C>, OpError> {
        validate(self.spec.input(), &mut input)?;
        (self.bind)(input).map_err(|error| OpError::invalid_argument(format!("the input is not valid: {error}")))
    }

    /// What it says of itself.
    #[must_use]
    pub fn spec(&self) -> &Spec {
        &self.spec
    }

    pub fn docs(mut self, docs: &'static str) -> Self {
        self.spec.docs = docs;
        self
    }

    pub fn examples(mut self, examples: &'static [Example]) -> Self {
        self.spec.examples = examples;
        self
    }

    pub fn permission(mut self, permission: Permission) -> Self {
        self.spec.permission = permission;
        self
    }

    pub fn guard(mut self, guard: Guard) -> Self {
        self.spec.guard = guard;
        self
    }

    /// Short for [`Guard::Names`].
    pub fn names(self, fields: &'static [&'static str]) -> Self {
        self.guard(Guard::Names(fields))
    }

    /// These fields are both the [`names`](Self::names) that need the role and the positional arguments.
    pub fn positional_names(self, fields: &'static [&'static str]) -> Self {
        self.names(fields).positional(fields)
    }

    pub fn audited(mut self, fields: &'static [&'static str]) -> Self {
        self.spec.audited = fields;
        self
    }

    pub fn changes_with(mut self, field: &'static str) -> Self {
        self.spec.changes_with = Some(field);
        self
    }

    pub fn always_audited(mut self) -> Self {
        self.spec.always_audited = true;
        self
    }

    pub fn scope(mut self, scope: Scope) -> Self {
        self.spec.scope = scope;
        self
    }

    pub fn idempotency(mut self, idempotency: Idempotency) -> Self {
        self.spec.idempotency = idempotency;
        self
    }

    /// Adds to the codes that the handler may fail with.
    pub fn errors(mut self, errors: &[ErrorCode]) -> Self {
        self.spec.errors.extend(errors);
        self
    }

    /// The operation reads the cluster's state through the leader, and may fail with [`READ_ERRORS`].
    pub fn reads_state(self) -> Self {
        self.scope(Scope::Leader).errors(READ_ERRORS)
    }

    /// The operation changes the cluster's state through the leader, and may fail with [`WRITE_ERRORS`].
    pub fn changes_state(self, permission: Permission, idempotency: Idempotency) -> Self {
        self.permission(permission).scope(Scope::Leader).idempotency(idempotency).errors(WRITE_ERRORS)
    }

    pub fn limits(mut self, limits: Limits) -> Self {
        self.spec.limits = limits;
        self
    }

    pub fn single(mut self, field: &'static str) -> Self {
        self.spec.single = Some(field);
        self
    }

    pub fn resumes(mut self) -> Self {
        self.spec.resumes = true;
        self
    }

    pub fn pages(mut self, rows: &'static str, by: &'static str) -> Self {
        self.spec.pages = Some(Pages { rows, by });
        self
    }

    pub fn words(mut self, words: &'static [&'static str]) -> Self {
        self.spec.words = words;
        self
    }

    pub fn aliases(mut self, aliases: &'static [&'static str]) -> Self {
        self.spec.aliases = aliases;
        self
    }

    pub fn positional(mut self, fields: &'static [&'static str]) -> Self {
        self.spec.positional = fields;
        self
    }

    pub fn short(mut self, letters: &'static [(&'static str, char)]) -> Self {
        self.spec.short = letters;
        self
    }

    /// See [`Spec::hidden`].
    pub fn hidden(mut self, fields: &'static [&'static str]) -> Self {
        self.spec.hidden = fields;
        self
    }

    /// See [`Spec::timeout_field`].
    pub fn timeout_field(mut self, field: &'static str) -> Self {
        self.spec.timeout_field = Some(field);
        self
    }

    pub fn follow_up(mut self, follow_up: FollowUp) -> Self {
        self.spec.follow_up = Some(follow_up);
        self
    }

    pub fn stdin(mut self, field: &'static str) -> Self {
        self.spec.stdin = Some(field);
        self
    }

    pub fn carries_records(mut self) -> Self {
        self.spec.carries_records = true;
        self
    }

    pub fn trailing(mut self, field: &'static str) -> Self {
        self.spec.trailing = Some(field);
        self
    }

    pub fn local(mut self, fields: &'static [(&'static str, crate::Local)]) -> Self {
        self.spec.local = fields;
        self
    }

    pub fn human(mut self, human: Human) -> Self {
        self.spec.human = human;
        self
    }

    /// Short for [`Human::Table`].
    pub fn table(self, rows: &'static str, columns: &'static [Column], empty: &'static str) -> Self {
        self.human(Human::Table { rows, columns, empty })
    }

    /// The operation's own text for its output, or for each item of its stream.
    ///
    /// The text ends without a newline, and is not printed if it is empty. `render` escapes control characters where needed.
    pub fn text<O: DeserializeOwned + 'static>(mut self, render: fn(O) -> String) -> Self {
        self.spec.text_renderer = Some(Renderer::new(render));
        self
    }

    /// Like [`Operation::text`], but escapes all control characters in the text except newlines and tabs.
    pub fn escaped_text<O: DeserializeOwned + 'static>(mut self, render: fn(O) -> String) -> Self {
        self.spec.text_renderer = Some(Renderer::new(move |output: O| crate::human::many_lines(&render(output))));
        self
    }

    /// A longer text, which the command line prints with `--verbose`.
    pub fn verbose_text<O: DeserializeOwned + 'static>(mut self, render: fn(O) -> String) -> Self {
        self.spec.verbose_renderer = Some(Renderer::new(render));
        self
    }

    /// The bytes that the output stands for. They replace the text where standard output is a file or a pipe.
    pub fn bytes<O: DeserializeOwned + 'static>(mut self, render: fn(O) -> Vec<u8>) -> Self {
        self.spec.bytes_renderer = Some(Renderer::new(render));
        self
    }
}

fn spec(
    name: &'static str,
    summary: &'static str,
    (method, path): (Method, &'static str),
    schemas: Schemas,
    output_type: TypeId,
    streams: bool,
) -> Spec {
    Spec {
        name,
        summary,
        docs: "",
        examples: &[],
        route: Route { method, path },
        permission: Permission::Read,
        guard: Guard::Everything,
        audited: &[],
        always_audited: false,
        changes_with: None,
        scope: Scope::Local,
        idempotency: Idempotency::Read,
        errors: Vec::new(),
        limits: Limits::default(),
        schemas,
        streams,
        single: None,
        resumes: false,
        pages: None,
        words: &[],
        aliases: &[],
        positional: &[],
        short: &[],
        follow_up: None,
        hidden: &[],
        timeout_field: None,
        stdin: None,
        carries_records: false,
        trailing: None,
        local: &[],
        human: Human::Fields,
        output_type,
        text_renderer: None,
        bytes_renderer: None,
        verbose_renderer: None,
    }
}

fn encoded(output: serde_json::Result<Value>) -> Result<Value, OpError> {
    output.map_err(|error| OpError::new(ErrorCode::Internal, format!("the output cannot be encoded: {error}")))
}
