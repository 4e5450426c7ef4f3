//! The settings of a link, which `link.create`, `link.update` and manifests share.

use auth::scram::ScramMechanism;
use base::{ClusterVersion, ErrorCode};
use metadata::Metadata;
use metadata::links::{LinkLogin, LinkSpec};
use ports::{Ports, ProbeSource, ProbedSource};
use rpc::{Call, OpError};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use url::Url;

use crate::common::{check_secret_name, not_valid, some_names};

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    /// The link's name.
    pub name: String,
    /// Brokers of the source, as `HOST:PORT,...`. A new link needs this.
    #[schemars(length(max = 2_048))]
    from: Option<String>,
    /// Only these topics, each a name or `PREFIX*`. The default is all, also future ones.
    #[schemars(length(max = 256))]
    topic: Option<Vec<String>>,
    /// Not these topics.
    #[schemars(length(max = 256))]
    exclude: Option<Vec<String>>,
    /// Connect with TLS.
    tls: Option<bool>,
    /// Name of the secret with the source's certificate authority in PEM, or its servers' own certificates. The default is the system's authorities.
    ca_secret: Option<String>,
    /// Accept certificates of that authority which name their host only in the common name.
    classic_certificates: Option<bool>,
    /// Name of the secret with a client certificate and its key in PEM.
    certificate_secret: Option<String>,
    /// Log in with SASL as this user.
    #[schemars(length(max = 256))]
    user: Option<String>,
    /// Name of the secret with that user's password.
    password_secret: Option<String>,
    /// The SASL mechanism. The default is `scram-sha-512`.
    mechanism: Option<Mechanism>,
    /// Do not copy ACLs.
    without_acls: Option<bool>,
    /// Copy schemas from the registry at this URL.
    #[schemars(length(max = 2_048))]
    registry: Option<String>,
    /// Name of the secret with `USER:PASSWORD` or a token for that registry.
    registry_secret: Option<String>,
}

#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
enum Mechanism {
    #[serde(rename = "plain")]
    Plain,
    #[serde(rename = "scram-sha-256")]
    Sha256,
    #[serde(rename = "scram-sha-512")]
    Sha512,
}

/// An empty text removes the setting.
fn changed(given: Option<String>, old: Option<String>) -> Option<String> {
    given.or(old).filter(|text| !text.is_empty())
}

fn split(texts: &[String]) -> Vec<String> {
    texts
        .iter()
        .flat_map(|text| text.split(','))
        .map(str::trim)
        .filter(|it| !it.is_empty())
        .map(str::to_owned)
        .collect()
}

impl Settings {
    /// These settings turn any other spec into this one.
    pub fn of(name: &str, spec: &LinkSpec) -> Settings {
        let text = |value: Option<&String>| Some(value.cloned().unwrap_or_default());
        let login = spec.login.as_ref();
        Settings {
            name: name.to_owned(),
            from: Some(spec.brokers.join(",")),
            topic: Some(spec.topics.clone()),
            exclude: Some(spec.excluded.clone()),
            tls: Some(spec.tls),
            ca_secret: text(spec.ca_secret.as_ref()),
            classic_certificates: Some(spec.classic_certificates.is_some()),
            certificate_secret: text(spec.certificate_secret.as_ref()),
            user: text(login.map(|it| &it.user)),
            password_secret: text(login.map(|it| &it.password_secret)),
            mechanism: login.map(|it| match it.scram {
                None => Mechanism::Plain,
                Some(ScramMechanism::Sha256) => Mechanism::Sha256,
                Some(ScramMechanism::Sha512) => Mechanism::Sha512,
            }),
            without_acls: Some(spec.without_acls),
            registry: text(spec.registry.as_ref()),
            registry_secret: text(spec.registry_secret.as_ref()),
        }
    }

    pub fn applied_to(self, old: LinkSpec) -> Result<LinkSpec, OpError> {
        check_secret_name("name", &self.name)?;
        let scram = match self.mechanism {
            None => old.login.as_ref().map_or(Some(ScramMechanism::Sha512), |login| login.scram),
            Some(Mechanism::Plain) => None,
            Some(Mechanism::Sha256) => Some(ScramMechanism::Sha256),
            Some(Mechanism::Sha512) => Some(ScramMechanism::Sha512),
        };
        let (old_user, old_secret) = old.login.map(|login| (login.user, login.password_secret)).unzip();
        let login = match (changed(self.user, old_user), changed(self.password_secret, old_secret)) {
            (Some(user), Some(password_secret)) => Some(LinkLogin { user, password_secret, scram }),
            (None, None) => None,
            _ => {
                return Err(OpError::field("password_secret", "and the user must be set together")
                    .hint("store the password with `muster secret put`"));
            }
        };
        let spec = LinkSpec {
            brokers: self.from.map_or(old.brokers, |from| split(&[from])),
            topics: self.topic.as_deref().map_or(old.topics, split),
            excluded: self.exclude.as_deref().map_or(old.excluded, split),
            tls: self.tls.unwrap_or(old.tls),
            ca_secret: changed(self.ca_secret, old.ca_secret),
            classic_certificates: self.classic_certificates.or(old.classic_certificates).filter(|is_set| *is_set),
            certificate_secret: changed(self.certificate_secret, old.certificate_secret),
            login,
            without_acls: self.without_acls.unwrap_or(old.without_acls),
            registry: changed(self.registry, old.registry),
            registry_secret: changed(self.registry_secret, old.registry_secret),
        };
        check(&spec)?;
        Ok(spec)
    }
}

fn check(spec: &LinkSpec) -> Result<(), OpError> {
    let is_address = |it: &String| {
        it.rsplit_once(':').is_some_and(|(host, port)| url::Host::parse(host).is_ok() && port.parse::<u16>().is_ok())
    };
    if spec.brokers.is_empty() || !spec.brokers.iter().all(is_address) {
        return Err(OpError::field("from", "must be HOST:PORT, or several with commas between them"));
    }
    for (field, patterns) in [("topic", &spec.topics), ("exclude", &spec.excluded)] {
        for pattern in patterns.iter().filter(|it| *it != "*") {
            stream::topic::check_name(pattern.strip_suffix('*').unwrap_or(pattern))
                .map_err(|error| not_valid(field, error).hint("give a name or PREFIX*, and no regular expression"))?;
        }
    }
    if !spec.tls && (spec.certificate_secret.is_some() || spec.ca_secret.is_some() && spec.registry.is_none()) {
        return Err(OpError::field("tls", "must be set for certificates to be used"));
    }
    if spec.classic_certificates.is_some() && spec.ca_secret.is_none() {
        return Err(OpError::field("ca_secret", "must name the authority whose classic certificates are accepted"));
    }
    let is_plain =
        |url: Url| matches!(url.scheme(), "http" | "https") && !url.authority().contains('@') && url.query().is_none();
    if spec.registry.as_ref().is_some_and(|url| !Url::parse(url).is_ok_and(is_plain)) {
        return Err(OpError::field(
            "registry",
            "must be a URL with https:// or http://, and without a login or a query",
        ));
    }
    Ok(())
}

/// Connects to the source, and checks the topics that the link would take up.
pub(super) async fn probe(
    call: &Call<Ports>,
    metadata: &Metadata,
    name: &str,
    spec: &LinkSpec,
) -> Result<ProbedSource, OpError> {
    if let Some(reason) = metadata.too_early(ClusterVersion::V5) {
        return Err(OpError::new(ErrorCode::UnsupportedVersion, reason));
    }
    let found = call.context.hosts.call(call.context.core.me(), call.deadline, ProbeSource(spec.clone())).await;
    let found = found.map_err(|error| {
        OpError::new(error.code, error.message).hint("`muster link create --help` lists the settings")
    })?;
    if found.cluster == metadata.cluster.to_string() {
        return Err(OpError::field("from", "names this cluster itself"));
    }
    let is_new = |topic: &&String| metadata.link_of(topic) != Some(name);
    if let Some(topic) = spec.named_topics().filter(is_new).find(|topic| !found.topics.contains(topic)) {
        return Err(OpError::field(
            "topic",
            format!("names {topic}, which the source lacks or hides from the link's user"),
        ));
    }
    let taken = Vec::from_iter(found.topics.iter().filter(is_new).filter(|topic| metadata.topics.contains_key(*topic)));
    if !taken.is_empty() {
        let message = format!("these topics of the source exist here already: {}", some_names(&taken));
        return Err(OpError::new(ErrorCode::AlreadyExists, message)
            .hint("delete them here, or leave them out with `--exclude`"));
    }
    Ok(found)
}
