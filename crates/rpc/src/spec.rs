//! What an operation says of itself. Frontends and docs are drawn from this; the pipeline enforces it.

use std::any::TypeId;

use auth::Role;
use base::{ErrorCode, Millis};
use serde_json::Value;

use crate::render::Renderer;
use crate::schema::Schemas;

/// What a caller must be allowed. Each includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Permission {
    /// See.
    Read,
    /// Create, change and delete workloads and data.
    Operate,
    /// Change the cluster itself: its members, its users.
    Admin,
}

impl Permission {
    /// The lowest role that has it.
    #[must_use]
    pub fn role(self) -> Role {
        match self {
            Permission::Read => Role::Viewer,
            Permission::Operate => Role::Operator,
            Permission::Admin => Role::Admin,
        }
    }

    /// As in the OpenAPI document.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Where an operation is carried out. Any node takes the call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Scope {
    /// On the node that took the call, from what it knows.
    Local,
    /// On the leader of `__meta`.
    Leader,
    /// On the node that owns the thing named.
    Owner,
    /// On every node, under one deadline; a node that does not answer is listed with the reason.
    EveryNode,
}

impl Scope {
    /// As in the OpenAPI document.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// What sending a call twice does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Idempotency {
    /// Changes nothing.
    Read,
    /// The second changes nothing more.
    Idempotent,
    /// The second does it again or fails, unless both carry the same Idempotency-Key: then it gets the first's result.
    Keyed,
}

impl Idempotency {
    /// As in the OpenAPI document.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// HTTP method of an operation's route.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, strum::IntoStaticStr)]
#[strum(serialize_all = "UPPERCASE")]
pub enum Method {
    Get,
    Post,
    Put,
    Delete,
}

impl Method {
    /// As in a request line.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Whether inputs that are not in the path travel in a body (otherwise in the query).
    #[must_use]
    pub fn has_body(self) -> bool {
        matches!(self, Method::Post | Method::Put)
    }
}

/// An operation's place in the REST API.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Route {
    pub method: Method,
    /// Such as `/v1/vms/{name}`; what stands in braces are input fields.
    pub path: &'static str,
}

impl Route {
    /// The input fields in the path, in order.
    pub fn parameters(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
    }
}

/// What one principal may ask of one operation. Beyond it calls are answered `busy`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Calls under way at once (streams count until they end).
    pub concurrent: u32,
    /// Calls per second, in the long run.
    pub per_second: u32,
    /// Calls at once after a pause.
    pub burst: u32,
    /// Deadline of a call that names none.
    pub deadline: Millis,
    /// Longest deadline that a call may name.
    pub deadline_max: Millis,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            concurrent: 64,
            per_second: 500,
            burst: 1_000,
            deadline: base::limits::REQUEST_DEADLINE_DEFAULT,
            deadline_max: base::limits::REQUEST_DEADLINE_MAX,
        }
    }
}

/// A command line and what it does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Example {
    /// The whole line, beginning with `muster`. A test parses every one.
    pub command: &'static str,
    pub says: &'static str,
}

/// A command-line flag that carries out a second operation after this one, with the same positional arguments.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FollowUp {
    /// Such as `wait`.
    pub flag: &'static str,
    /// Such as `vm.wait`.
    pub operation: &'static str,
    pub help: &'static str,
}

/// How the command line fills an input field from the caller's machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Local {
    /// The flag names a file, and the field gets its text.
    Text,
    /// The same, but the flag is `--FIELD-file`, so that nobody puts the value itself on a command line.
    Secret,
    /// The argument names a file, and the field gets its bytes in base64.
    Binary,
    /// A local time such as `03:12` gets its day and the offset of the caller's time zone.
    Time,
    /// A list of `NAME=VALUE`. A name alone takes the caller's value, and `--env-file` reads more from files.
    Environment,
    /// A list of files with path, mode and content, each given as `--file LOCAL:PATH[:MODE]`.
    Files,
}

/// How a list that is too long for one answer goes on: its input has the fields `after` and `limit`, its output has `next`,
/// which is null at the end and otherwise the next call's `after`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pages {
    /// The output field that holds the rows.
    pub rows: &'static str,
    /// The field of a row by which the list is ordered. Nodes that do not know `next` say `more`; the last row then tells
    /// where to go on.
    pub by: &'static str,
}

/// How a value is shown in a table's cell.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cell {
    /// As it is; nothing for null, and the items of a list joined by commas.
    Plain,
    /// Milliseconds, as `5m12s`.
    Duration,
    /// Mebibytes, as `1.5 GiB`.
    Mebibytes,
    /// Bytes, as `2.7 KiB`.
    Bytes,
    /// A percentage, as `12%`.
    Percent,
    /// Text of any length, of which a table shows the beginning.
    Excerpt,
}

/// One column of a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Column {
    pub title: &'static str,
    /// JSON pointer inside the row, such as `/name`.
    pub pointer: &'static str,
    pub cell: Cell,
}

impl Column {
    /// A column that shows its values as they are.
    #[must_use]
    pub const fn plain(title: &'static str, pointer: &'static str) -> Column {
        Column { title, pointer, cell: Cell::Plain }
    }

    /// A column of sizes in bytes.
    #[must_use]
    pub const fn bytes(title: &'static str, pointer: &'static str) -> Column {
        Column { title, pointer, cell: Cell::Bytes }
    }

    /// A column of durations in milliseconds.
    #[must_use]
    pub const fn duration(title: &'static str, pointer: &'static str) -> Column {
        Column { title, pointer, cell: Cell::Duration }
    }
}

/// How people see the output of an operation that has no [text of its own](crate::Operation::text).
#[derive(Clone, Copy, Debug)]
pub enum Human {
    /// One line per field, as it is.
    Fields,
    /// One line per column that says anything, its title first.
    Record(&'static [Column]),
    /// One line per element of the array at `rows` (a JSON pointer).
    Table { rows: &'static str, columns: &'static [Column], empty: &'static str },
}

/// All that an operation says of itself.
#[derive(Clone, Debug)]
pub struct Spec {
    /// Such as `vm.create`: a noun and a verb.
    pub name: &'static str,
    /// One line, without a full stop.
    pub summary: &'static str,
    /// Whole sentences.
    pub docs: &'static str,
    pub examples: &'static [Example],
    pub route: Route,
    pub permission: Permission,
    pub guard: crate::Guard,
    /// Input fields for the audit trail, besides those that name the object. Never a field that can hold a secret.
    pub audited: &'static [&'static str],
    /// Its calls are audited even while logins are off.
    pub always_audited: bool,
    pub scope: Scope,
    pub idempotency: Idempotency,
    /// The input field with which a read changes something. Such calls are audited, and agents need permission for them.
    pub changes_with: Option<&'static str>,
    /// The codes that the handler may fail with (those of the pipeline's stages come on top).
    pub errors: Vec<ErrorCode>,
    pub limits: Limits,
    pub(crate) schemas: Schemas,
    /// The output is a stream of items (NDJSON over HTTP).
    pub streams: bool,
    /// The input field that, if true, has the stream end at its first item: the call waits no longer than any other.
    pub single: Option<&'static str>,
    /// A call that is repeated under its Idempotency-Key is carried out again, and goes on from what the first one left: its
    /// answer says what is so now, and that may end by itself.
    pub resumes: bool,
    pub pages: Option<Pages>,
    /// The words after `muster`; by default those of the name. A last word that begins with `--` is a flag of the
    /// operation whose words stand before it, which is carried out in place of that one.
    pub words: &'static [&'static str],
    /// Other names of the last word.
    pub aliases: &'static [&'static str],
    /// Input fields that are positional arguments, in order; the others are flags.
    pub positional: &'static [&'static str],
    /// One-letter forms of flags: (input field, letter). A positional field with a letter can also be given as a flag.
    pub short: &'static [(&'static str, char)],
    pub follow_up: Option<FollowUp>,
    /// Fields that the operation shares with others but always refuses. Help leaves their flags out.
    pub hidden: &'static [&'static str],
    /// The field with which a caller can name its deadline in seconds, if it cannot send a header.
    pub timeout_field: Option<&'static str>,
    /// The input field that the command line reads from standard input if it is `-`.
    pub stdin: Option<&'static str>,
    /// Whether its request may be as large as a batch of records, which is more than other requests may be.
    pub carries_records: bool,
    /// The input field, a list, that takes the words after `--`.
    pub trailing: Option<&'static str>,
    pub local: &'static [(&'static str, Local)],
    pub human: Human,
    /// The type that the handler returns; of a stream, that of its items.
    pub output_type: TypeId,
    pub(crate) text_renderer: Option<Renderer<String>>,
    pub(crate) verbose_renderer: Option<Renderer<String>>,
    pub(crate) bytes_renderer: Option<Renderer<Vec<u8>>>,
}

impl Spec {
    /// The deadline of a call whose caller names none beside this input.
    #[must_use]
    pub fn deadline_for(&self, input: &Value) -> Millis {
        let seconds = self.timeout_field.and_then(|field| input[field].as_u64());
        seconds
            .map_or(self.limits.deadline, |seconds| Millis(seconds.saturating_mul(1_000)).min(self.limits.deadline_max))
    }

    /// JSON Schema of the input: an object, without references.
    #[must_use]
    pub fn input(&self) -> &Value {
        self.schemas.input()
    }

    /// JSON Schema of the output, or of one item of it.
    #[must_use]
    pub fn output(&self) -> &Value {
        self.schemas.output()
    }

    /// The words after `muster` on the command line.
    #[must_use]
    pub fn command_words(&self) -> Vec<&'static str> {
        if self.words.is_empty() { self.name.split('.').collect() } else { self.words.to_vec() }
    }

    /// If it is called by a flag of another operation: that one's words, and the flag without its dashes.
    #[must_use]
    pub fn flag_of(&self) -> Option<(Vec<&'static str>, &'static str)> {
        let mut words = self.command_words();
        let flag = words.pop()?.strip_prefix("--")?;
        Some((words, flag))
    }

    /// Every code that a call can end with: the declared ones and those of the pipeline.
    #[must_use]
    pub fn all_errors(&self) -> Vec<ErrorCode> {
        let mut all = self.errors.clone();
        all.extend(crate::pipeline::PIPELINE_ERRORS);
        all.sort();
        all.dedup();
        all
    }

    /// Whether calls may hold their connections for a long time.
    #[must_use]
    pub fn waits_long(&self) -> bool {
        self.streams || self.limits.deadline_max > base::limits::REQUEST_DEADLINE_MAX
    }

    /// The input fields that name what a call is about. Some may be repeated.
    pub fn object_fields(&self) -> impl Iterator<Item = &'static str> + '_ {
        let guarded = if let crate::Guard::Names(fields) = self.guard { fields } else { &[] };
        self.route.parameters().chain(guarded.iter().copied())
    }

    /// The input's fields: name and schema.
    pub fn fields(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.input().get("properties").and_then(Value::as_object).into_iter().flatten().map(|(k, v)| (k.as_str(), v))
    }

    /// Whether the input must have this field.
    #[must_use]
    pub fn requires(&self, field: &str) -> bool {
        let required = self.input().get("required").and_then(Value::as_array);
        required.is_some_and(|list| list.iter().any(|name| name == field))
    }
}
