//! The operations that the command line's own verbs call, with typed input and output.
//!
//! The outputs are the operations' own types. The inputs are not: an older node refuses a field that it does not know, even
//! with its default value. Each request therefore has exactly the fields that are sent, and a test compares them with the
//! operation's schema. A `flags` field holds what the user typed, for verbs whose flags are generated from that schema.

use std::sync::LazyLock;

use base::ErrorCode;
use operations::Diagnosis;
use operations::outputs::{
    AcceptedInput, AppStep, Caller, ClusterStatus, CommandData, ConsoleData, EnabledLogins, GrantedLease, ImageDetails,
    ImageStep, IssuedLogin, JoinToken, RecordView, StartedLogin, VmDetails, VmStep,
};
use ports::{ConsoleLine, Ports};
use rpc::{OpError, Registry, Spec};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use crate::client::Client;

/// The operations of this release. The command line reads only their specifications, which never change.
pub(crate) static REGISTRY: LazyLock<Registry<Ports>> =
    LazyLock::new(|| operations::registry().expect("a test checks that the operations do not contradict each other"));

/// The specification of an operation that is named in this crate's code.
pub(crate) fn spec(operation: &str) -> &'static Spec {
    REGISTRY.get(operation).expect("tests run every command that names an operation").spec()
}

/// The input of a call.
pub(crate) trait Request: Serialize {
    const OPERATION: &'static str;
    /// The output; of a stream, one item. It is `IgnoredAny` if no caller reads it, and `Value` if it is only printed.
    type Output: DeserializeOwned + 'static;

    fn spec() -> &'static Spec {
        spec(Self::OPERATION)
    }

    fn input(&self) -> Value {
        serde_json::to_value(self).expect("a request is a struct of JSON values")
    }
}

impl Client {
    /// Carries out an operation. A stream is read to its end, so its request must ignore the output.
    pub(crate) fn request<R: Request>(&self, request: &R) -> Result<R::Output, OpError> {
        let spec = R::spec();
        decode(spec, &self.value(spec, &request.input())?)
    }

    /// Starts an operation that answers with a stream.
    pub(crate) fn request_stream<R: Request>(&self, request: &R) -> Result<ItemStream<R::Output>, OpError> {
        let spec = R::spec();
        Ok(Box::new(self.stream(spec, &request.input())?.map(move |item| decode(spec, &item?))))
    }
}

pub(crate) type ItemStream<T> = Box<dyn Iterator<Item = Result<T, OpError>> + Send>;

/// Decodes an answer, which may come from a node of another release.
pub(crate) fn decode<O: DeserializeOwned>(spec: &Spec, answer: &Value) -> Result<O, OpError> {
    rpc::decode_output(spec, answer)
        .map_err(|error| OpError::new(ErrorCode::Internal, format!("cannot read the node's answer: {error}")))
}

/// Declares requests: `"operation" -> Output`, then the struct.
macro_rules! requests {
    ($(
        $operation:literal -> $output:ty;
        $(#[$attribute:meta])*
        struct $name:ident $(<$lifetime:lifetime>)? { $($(#[$field_attribute:meta])* $field:ident: $type:ty),* $(,)? }
    )*) => {
        $(
            $(#[$attribute])*
            #[derive(Serialize)]
            #[cfg_attr(test, derive(Default))]
            pub(crate) struct $name $(<$lifetime>)? {
                $($(#[$field_attribute])* pub $field: $type),*
            }

            impl $(<$lifetime>)? Request for $name $(<$lifetime>)? {
                const OPERATION: &'static str = $operation;
                type Output = $output;
            }
        )*

        #[test]
        fn requests_match_their_operations() {
            $(tests::check(&$name::default());)*
        }
    };
}

requests! {
    "access.enable" -> EnabledLogins;
    struct AccessEnable {}

    "access.login" -> IssuedLogin;
    struct AccessLogin {}

    "access.logout" -> IgnoredAny;
    struct AccessLogout {}

    "access.redeem" -> IssuedLogin;
    struct AccessRedeem<'a> { invitation: &'a str }

    "access.status" -> operations::outputs::AccessState;
    struct AccessStatus {}

    "access.whoami" -> Caller;
    struct AccessWhoami {}

    "cluster.doctor" -> Diagnosis;
    struct ClusterDoctor {}

    "cluster.status" -> ClusterStatus;
    struct GetClusterStatus {}

    "command.close" -> IgnoredAny;
    struct CommandClose {
        #[serde(flatten)]
        process: CommandId,
    }

    "command.input" -> AcceptedInput;
    struct CommandInput {
        #[serde(flatten)]
        process: CommandId,
        data: String,
        encoding: Base64,
        offset: u64,
        end: bool,
    }

    "command.output" -> CommandData;
    struct CommandOutput {
        #[serde(flatten)]
        process: CommandId,
        encoding: Base64,
        #[serde(skip_serializing_if = "Option::is_none")]
        stdout_offset: Option<u64>,
        #[serde(skip_serializing_if = "Option::is_none")]
        stderr_offset: Option<u64>,
    }

    "command.resize" -> IgnoredAny;
    struct CommandResize {
        #[serde(flatten)]
        process: CommandId,
        #[serde(flatten)]
        size: TerminalSize,
    }

    "command.signal" -> IgnoredAny;
    struct CommandSignal {
        #[serde(flatten)]
        process: CommandId,
        signal: String,
    }

    "command.start" -> IgnoredAny;
    /// Starts the user's command.
    struct CommandStart {
        #[serde(flatten)]
        flags: Flags,
        #[serde(flatten)]
        process: CommandId,
        tty: bool,
        #[serde(flatten)]
        size: Option<TerminalSize>,
    }

    "command.start" -> IgnoredAny;
    /// Starts a command of muster's own, as `vm cp` does.
    struct CommandStartAs<'a> {
        #[serde(flatten)]
        process: CommandId,
        command: &'a [&'a str],
        user: &'a str,
    }

    "console.read" -> ConsoleData;
    struct ConsoleRead<'a> {
        name: &'a str,
        wait_ms: u64,
        #[serde(skip_serializing_if = "Option::is_none")]
        encoding: Option<Base64>,
        #[serde(skip_serializing_if = "Option::is_none")]
        offset: Option<u64>,
    }

    "console.write" -> IgnoredAny;
    struct ConsoleWrite<'a> { name: &'a str, data: String, encoding: Base64 }

    "image.import" -> ImageStep;
    struct ImageImport<'a> { name: &'a str, path: &'a str, fingerprint: &'a str }

    "image.inspect" -> ImageDetails;
    struct ImageInspect<'a> { name: &'a str }

    "image.pull" -> ImageStep;
    struct ImagePull<'a> { reference: &'a str }

    "image.upload" -> IgnoredAny;
    struct ImageUpload<'a> { upload: &'a str, offset: u64, data: String }

    "lease.grant" -> GrantedLease;
    struct LeaseGrant { ttl_s: u64 }

    "lease.keep" -> IgnoredAny;
    struct LeaseKeep { lease: u64, once: bool }

    "lease.revoke" -> IgnoredAny;
    struct LeaseRevoke { lease: u64 }

    "node.addresses" -> operations::outputs::Addresses;
    struct NodeAddresses {}

    "node.can-restart" -> IgnoredAny;
    struct NodeCanRestart {}

    "node.end-turn" -> IgnoredAny;
    struct NodeEndTurn {}

    "node.list" -> IgnoredAny;
    struct NodeList {}

    "node.take-turn" -> Value;
    struct NodeTakeTurn {}

    "sso.finish" -> IssuedLogin;
    /// Asks whether the user has confirmed the code on another device.
    struct SsoFinishDevice<'a> { secret: &'a str }

    "sso.finish" -> IssuedLogin;
    /// Passes on what the browser was redirected with.
    struct SsoFinishRedirect<'a> { secret: &'a str, code: Option<&'a str>, state: &'a str, redirect_uri: &'a str }

    "sso.start" -> StartedLogin;
    struct SsoStart<'a> {
        #[serde(skip_serializing_if = "Option::is_none")]
        redirect_uri: Option<&'a str>,
    }

    "sql.query" -> operations::outputs::QueryItem;
    struct SqlQuery<'a> { query: &'a str, as_text: bool }

    "node.outgoing" -> ports::Outgoing;
    struct NodeOutgoing {}

    "token.create" -> JoinToken;
    struct TokenCreate { uses: usize, expires_in_minutes: u64 }

    "vm.create" -> IgnoredAny;
    /// Creates a VM with the default settings.
    struct VmCreate<'a> { name: &'a str }

    "vm.create" -> IgnoredAny;
    /// Creates the VM of `muster run`.
    struct VmCreateAttached<'a> {
        #[serde(flatten)]
        flags: Flags,
        name: &'a str,
        image: &'a str,
        owner: u64,
        attached: bool,
        restart: &'a str,
        failover: &'a str,
    }

    "app.deploy" -> IgnoredAny;
    struct AppDeploy<'a> {
        name: &'a str,
        image: &'a str,
        replicas: u32,
        memory_mib: u64,
        command: &'a [&'a str],
        env: &'a [String],
        role: &'a [&'a str],
        publish: &'a [String],
        volume: &'a [String],
    }

    "app.wait" -> AppStep;
    struct AppProgress<'a> { name: &'a str }

    "app.inspect" -> operations::outputs::AppDetails;
    struct AppInspect<'a> { name: &'a str }

    "project.inspect" -> operations::outputs::ProjectView;
    struct ProjectInspect<'a> { name: &'a str }

    "volume.create" -> IgnoredAny;
    struct VolumeCreateCache<'a> { name: &'a str, size: &'a str, project: &'a str, cache: bool }

    "volume.create" -> IgnoredAny;
    struct VolumeCreateReplicated<'a> { name: &'a str, size: &'a str, replicas: usize }

    "volume.delete" -> IgnoredAny;
    struct VolumeDelete<'a> { name: &'a str }

    "volume.inspect" -> operations::outputs::VolumeDetails;
    struct VolumeInspect<'a> { name: &'a str }

    "vm.inspect" -> VmDetails;
    struct VmInspect<'a> { name: &'a str }

    "vm.logs" -> ConsoleLine;
    struct VmLogsFollow<'a> { name: &'a str, follow: bool }

    "vm.logs" -> ConsoleLine;
    struct VmLogsTail<'a> { name: &'a str, tail: u32 }

    "vm.wait" -> VmStep;
    /// Follows a VM until it runs.
    struct VmWait<'a> { name: &'a str }

    "vm.wait" -> IgnoredAny;
    struct VmWaitUntil<'a> { name: &'a str, until: &'a str, timeout_s: u64 }

    "topic.create" -> IgnoredAny;
    struct TopicCreate<'a> { name: &'a str }

    "topic.consume" -> RecordView;
    struct TopicConsume<'a> { name: &'a str }
}

/// The fields of an input that come from the user's flags. A later field of the request replaces one of the same name.
pub(crate) type Flags = serde_json::Map<String, Value>;

/// A command in a guest.
#[derive(Clone, Default, Serialize)]
pub(crate) struct CommandId {
    #[serde(rename = "name")]
    pub vm: String,
    pub id: String,
}

#[derive(Clone, Copy, Default, Serialize)]
pub(crate) struct TerminalSize {
    pub rows: u16,
    pub columns: u16,
}

/// The only `encoding` that the command line asks for.
#[derive(Default)]
pub(crate) struct Base64;

impl Serialize for Base64 {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str("base64")
    }
}

#[cfg(test)]
mod tests {
    use std::any::TypeId;

    use serde_json::json;

    use super::*;

    /// Checks that the operation has the request's fields, and returns the request's output.
    pub(super) fn check<R: Request>(request: &R) {
        let spec = R::spec();
        for name in request.input().as_object().unwrap().keys() {
            assert!(spec.fields().any(|(field, _)| field == name), "{} has no field {name}", spec.name);
        }
        let outputs = [spec.output_type, TypeId::of::<IgnoredAny>(), TypeId::of::<Value>()];
        assert!(outputs.contains(&TypeId::of::<R::Output>()), "{} has another output", spec.name);
    }

    #[test]
    fn typed_fields_replace_flags_and_absent_ones_are_not_sent() {
        let flags = Flags::from_iter([("name".into(), "web".into()), ("tty".into(), false.into())]);
        let process = CommandId { vm: "web".into(), id: "1".into() };
        let start = CommandStart { flags, process, tty: true, size: None };
        assert_eq!(start.input(), json!({ "name": "web", "id": "1", "tty": true }));
    }
}
