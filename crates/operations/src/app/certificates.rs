//! The certificates of an app's hosts.

use std::collections::{BTreeMap, BTreeSet};

use base::Wall;
use compute::app::{AppSpec, Tls};
use metadata::{Metadata, no_secret, secret_purpose};
use ports::{Ports, failure};
use rpc::{Call, OpError};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::time_text;

/// The certificate of one host.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct CertificateView {
    pub host: String,
    /// Null while it has none.
    pub expires: Option<String>,
    /// Why it has none, or why it could not be renewed.
    pub problem: Option<String>,
}

/// Reads a user's certificate and key, which must be good for all hosts of `spec`.
fn read(spec: &AppSpec, secret: &str, pem: &[u8]) -> Result<tls::Description, OpError> {
    let unusable = |reason: String| {
        OpError::invalid_argument(format!("the secret {secret} cannot serve as a certificate: {reason}"))
            .hint(format!("store chain and key together: `cat chain.pem key.pem | muster secret put {secret} -`"))
    };
    let pem = String::from_utf8_lossy(pem);
    let identity = tls::Identity::from_pem(&pem, &pem).map_err(|error| unusable(error.to_string()))?;
    // Only a wildcard covers a name that nobody has.
    match spec.routes.iter().find(|route| !identity.covers(&route.host.replace('*', "any-name-at-all"))) {
        Some(route) => Err(unusable(format!("it is not valid for {}", route.host))
            .hint("it must cover every host and redirect of the app")),
        None => Ok(identity.description),
    }
}

pub(super) fn own(
    call: &Call<Ports>,
    metadata: &Metadata,
    spec: &AppSpec,
    secret: &str,
) -> Result<tls::Description, OpError> {
    let record = metadata.secrets.get(secret).ok_or_else(|| OpError::not_found(no_secret(secret)))?;
    read(spec, secret, &call.context.vault.open(&secret_purpose(secret), &record.value).map_err(failure)?)
}

/// Refuses a new value of a secret that would take an app's certificate away.
pub(crate) fn check_replacement(metadata: &Metadata, secret: &str, value: &[u8]) -> Result<(), OpError> {
    let mut users = metadata.apps.values().map(|app| app.spec()).filter(|spec| spec.tls_secret() == Some(secret));
    users.try_for_each(|spec| read(spec, secret, value).map(drop))
}

pub(super) fn views(call: &Call<Ports>, metadata: &Metadata, spec: &AppSpec) -> Vec<CertificateView> {
    let Some(tls) = &spec.tls else { return Vec::new() };
    let view = |host: &String| {
        let (expires, problem) = match tls {
            Tls::Secret(secret) => match own(call, metadata, spec, secret) {
                Ok(it) => (Some(it.expires), (it.expires < call.clock.now().wall).then(|| "it has expired".to_owned())),
                Err(error) => (None, Some(error.message)),
            },
            Tls::Acme => {
                let record = metadata.acme.hosts.get(host).cloned().unwrap_or_default();
                let problem =
                    record.failure.map(|it| format!("{} (next attempt at {})", it.reason, time_text(it.retry_at.0)));
                (record.certificate.map(|it| it.expires), problem)
            }
        };
        CertificateView { host: host.clone(), expires: expires.map(|at| time_text(at.0)), problem }
    };
    spec.routes.iter().map(|route| &route.host).collect::<BTreeSet<_>>().into_iter().map(view).collect()
}

/// See [`ports::HealthReport::expiring_secrets`]. A node can tell, because it can open the secrets.
pub fn expiring_secrets(metadata: &Metadata, vault: &dyn ports::Vault, now: Wall) -> BTreeMap<String, (Wall, Wall)> {
    let validity = |secret: &str| {
        let pem = vault.open(&secret_purpose(secret), &metadata.secrets.get(secret)?.value).ok()?;
        let pem = String::from_utf8_lossy(&pem);
        let tls::Description { valid_from, expires, .. } = tls::Identity::from_pem(&pem, &pem).ok()?.description;
        alerts::expiry(valid_from, expires, now).map(|_| (secret.to_owned(), (valid_from, expires)))
    };
    let secrets: BTreeSet<_> = metadata.apps.values().filter_map(|app| app.spec().tls_secret()).collect();
    secrets.into_iter().filter_map(validity).collect()
}
