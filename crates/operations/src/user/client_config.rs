//! `user.client-config`: settings with which a Kafka client logs in as a user.

use std::collections::BTreeMap;

use auth::AccessMode;
use auth::scram::ScramMechanism;
use metadata::UserRecord;
use ports::{Ports, unexpected};
use rpc::{Call, Example, Guard, Idempotency, Local, Method, OpError, Operation, Scope, WRITE_ERRORS, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tls::Issued;
use tls::limits::USER_CERTIFICATE_LIFETIME;

use super::client_settings::{Credential, Library, java_property, settings};
use crate::common::latest;

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Mechanism {
    Certificate,
    #[serde(rename = "scram-sha-256")]
    ScramSha256,
    #[serde(rename = "scram-sha-512")]
    ScramSha512,
    Plain,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The user.
    #[schemars(length(min = 1, max = 128))]
    name: String,
    /// The client library. Kafka's tools use java; kcat and confluent-kafka use librdkafka.
    #[serde(rename = "for")]
    library: Library,
    /// How the client logs in. By default scram-sha-512 with a password, otherwise certificate.
    mechanism: Option<Mechanism>,
    /// The user's current password.
    password: Option<String>,
    /// Replace the user's password with a generated one. Clients that have the old one can no longer log in.
    #[serde(default)]
    new_password: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Output {
    pub name: String,
    library: Library,
    /// As the library takes them in a program. They contain a password or a private key.
    pub settings: BTreeMap<String, String>,
    /// When the certificate expires, in milliseconds since 1970. Null with a password.
    expires_ms: Option<i64>,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/users/{name}/client-config");
    Operation::new("user.client-config", "Print the settings for a Kafka client", route, run)
        .docs(
            "The settings work as they are, and contain a secret. muster does not store passwords, so it issues a new client \
             certificate unless you give the password or ask for a new one. Users can get settings with their own password; \
             everything else needs an admin. For librdkafka, the command line saves certificates and key as files in the \
             current directory, except with `--output json`.",
        )
        .examples(&[
            Example { command: "muster user client-config billing --for java", says: "with a new certificate" },
            Example { command: "muster user client-config billing --for librdkafka --new-password", says: "with SCRAM" },
        ])
        .guard(Guard::Login)
        .positional(&["name"])
        .audited(&["mechanism", "new_password"])
        .local(&[("password", Local::Secret)])
        .limits(super::hashing_limits())
        .scope(Scope::Leader)
        .idempotency(Idempotency::Keyed)
        .errors(WRITE_ERRORS)
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let (metadata, has_password) = (latest(&call).await?, input.password.is_some() || input.new_password);
    let mechanism =
        input.mechanism.unwrap_or(if has_password { Mechanism::ScramSha512 } else { Mechanism::Certificate });
    if call.principal.name != input.name || mechanism == Mechanism::Certificate {
        crate::access::credentials::require_manager(&call, &metadata, &input.name)?;
    }
    if metadata.access.mode == AccessMode::Off {
        let error = OpError::failed_precondition("logins are off");
        return Err(error.hint("run `muster access enable --trial` first: it keeps admitting clients without a login"));
    }
    let (user, trusted) = (super::find(&metadata, &input.name)?, crate::authority::trusted_pem(&call).await?);
    let (credential, expires_ms) = match mechanism {
        Mechanism::Certificate if has_password => {
            return Err(OpError::field("mechanism", "is certificate, which takes no password"));
        }
        Mechanism::Certificate => {
            let Issued { certificate, key, description } =
                crate::tls::issue_for(&call, &user.name, USER_CERTIFICATE_LIFETIME).await?;
            (Credential::Certificate { certificate, key }, Some(description.expires.0))
        }
        Mechanism::ScramSha256 => (password(&call, &input, user, Some(ScramMechanism::Sha256)).await?, None),
        Mechanism::ScramSha512 => (password(&call, &input, user, Some(ScramMechanism::Sha512)).await?, None),
        Mechanism::Plain => (password(&call, &input, user, None).await?, None),
    };
    let mut settings = settings(input.library, &user.name, &credential, trusted.as_deref());
    let brokers: Vec<&str> =
        metadata.nodes.values().map(|node| &*node.member.address.kafka).take(BOOTSTRAP_SERVERS).collect();
    settings.insert("bootstrap.servers".to_owned(), brokers.join(","));
    Ok(Output { name: input.name, library: input.library, settings, expires_ms })
}

/// Clients learn of the other nodes from these.
const BOOTSTRAP_SERVERS: usize = 5;

/// For SCRAM, or else for PLAIN. A given password is checked, so that the settings are known to work.
async fn password(
    call: &Call<Ports>,
    input: &Input,
    user: &UserRecord,
    scram: Option<ScramMechanism>,
) -> Result<Credential, OpError> {
    let mechanism = scram.map_or("PLAIN", ScramMechanism::name);
    let mut stored = user.password.credentials().iter().filter(|it| scram.is_none_or(|scram| scram == it.mechanism));
    let refuse = |reason: String| {
        let hint = "give the current password with --password-file, or replace it with --new-password";
        Err(OpError::invalid_argument(reason).hint(hint))
    };
    let password =
        match (input.password.as_deref().map(|given| given.trim_end_matches(['\r', '\n'])), input.new_password) {
            (None, true) => super::password::replace(call, &user.name, None).await?.ok_or_else(unexpected)?,
            (Some(given), false) if stored.any(|credential| credential.matches(given)) => given.to_owned(),
            (Some(_), false) => return refuse(format!("this is not the password of {} for {mechanism}", user.name)),
            (None, false) => return refuse(format!("{mechanism} needs the password, which muster does not store")),
            (Some(_), true) => return refuse("a password was both given and asked for".to_owned()),
        };
    Ok(Credential::Password { mechanism, password })
}

fn text(output: Output) -> String {
    let mut lines = vec![format!("# Kafka client settings of {}. Keep them secret.", human::one_line(&output.name))];
    if output.expires_ms.is_some() {
        lines.push(format!("# The certificate is valid for {} days.", USER_CERTIFICATE_LIFETIME.0 / 86_400_000));
    }
    for (key, value) in &output.settings {
        lines.push(match output.library {
            Library::Java => format!("{key}={}", java_property(value)),
            Library::Librdkafka => format!("{key}={value}"),
        });
    }
    human::many_lines(&lines.join("\n"))
}
