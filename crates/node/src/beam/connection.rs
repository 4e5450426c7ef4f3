//! From the stored settings to a hidden node. The only place where the cookie and the TLS key are decrypted.

use std::collections::BTreeMap;

use auth::Sealed;
use beam::{Cluster, Config, Cookie, Tls};
use engine::RequestError;
use metadata::{BeamSettings, BeamTls};
use operations::BEAM_SECRET;

use super::{Holder, refusal};

/// Shorter cookies are ordinary words, and replacing them would garble answers.
const REDACTED_CHARS_MIN: usize = 8;

pub(super) struct Connection {
    pub cluster: Cluster,
    cookie: String,
}

impl Connection {
    pub fn remember(&self, known: &BTreeMap<String, bool>) {
        self.cluster.remember(known.keys().filter_map(|node| node.parse().ok()));
    }

    /// Keeps the cookie from showing up by accident, as in the result of `os:getenv()`.
    pub fn redact(&self, text: &mut String) {
        if self.cookie.len() >= REDACTED_CHARS_MIN {
            *text = text.replace(&self.cookie, "[cookie]");
        }
    }
}

impl Holder {
    /// Sockets are opened by the first request.
    pub(super) fn connect(
        &self,
        name: &str,
        settings: &BeamSettings,
        known: &BTreeMap<String, bool>,
    ) -> Result<Connection, RequestError> {
        // Unique, so that two holders never displace each other; stable, because nodes keep it as an atom.
        let generated = || format!("muster-{name}-{:.8}-{}", self.handle.cluster().to_string(), self.handle.me());
        let cookie = self.open(&settings.cookie)?;
        let cluster = Cluster::new(Config {
            own_name: settings.own_name.clone().unwrap_or_else(generated),
            seeds: settings.seeds.iter().map(|seed| seed.parse()).collect::<Result<_, _>>().map_err(unusable)?,
            cookie: Cookie::new(&cookie).map_err(unusable)?,
            epmd_port: settings.epmd_port,
            port: settings.port,
            tls: settings.tls.as_ref().map(|tls| self.tls(tls)).transpose()?,
        });
        let connection = Connection { cluster, cookie };
        connection.remember(known);
        Ok(connection)
    }

    fn tls(&self, tls: &BeamTls) -> Result<Tls, RequestError> {
        let key = tls.identity.as_ref().map(|(_, key)| self.open(key)).transpose()?;
        let identity = tls.identity.as_ref().map(|(certificate, _)| certificate.as_str()).zip(key.as_deref());
        Tls::new(&tls.authority, identity, tls.server_name.as_deref()).map_err(unusable)
    }

    fn open(&self, sealed: &Sealed) -> Result<String, RequestError> {
        Ok(String::from_utf8_lossy(&self.vault.open(BEAM_SECRET, sealed)?).into_owned())
    }
}

fn unusable(error: beam::Error) -> RequestError {
    refusal(error.code(), error.to_string())
}
