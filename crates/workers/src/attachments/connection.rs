//! From the stored settings to a hidden Erlang node. Only this file decrypts the cookie and the TLS key.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::Sealed;
use beam::{Config, Cookie, NodeName, Tls};
use metadata::{BeamSettings, BeamTls};
use ports::BEAM_SECRET;

use super::Attachments;
use crate::Result;
use crate::ports::ErlangCluster;

pub(super) fn node_names(known: &BTreeMap<String, bool>) -> Vec<NodeName> {
    known.keys().filter_map(|node| node.parse().ok()).collect()
}

impl Attachments {
    /// The first request opens the sockets.
    pub(super) fn connect(
        &self,
        name: &str,
        settings: &BeamSettings,
        known: &BTreeMap<String, bool>,
    ) -> Result<Arc<dyn ErlangCluster>> {
        // The name is unique, so that two holders never displace each other, and stable, because nodes keep it as an atom.
        let generated_name =
            || format!("muster-{name}-{:.8}-{}", self.context.node.cluster().to_string(), self.context.me());
        let cookie = self.open(&settings.cookie)?;
        let config = Config {
            own_name: settings.own_name.clone().unwrap_or_else(generated_name),
            seeds: settings.seeds.iter().map(|seed| seed.parse()).collect::<std::result::Result<_, beam::Error>>()?,
            cookie: Cookie::new(&cookie)?,
            epmd_port: settings.epmd_port,
            port: settings.port,
            tls: settings.tls.as_ref().map(|tls| self.tls(tls)).transpose()?,
        };
        let cluster = self.ports.erlang.connect(config, cookie);
        cluster.remember(node_names(known));
        Ok(cluster)
    }

    fn tls(&self, tls: &BeamTls) -> Result<Tls> {
        let key = tls.identity.as_ref().map(|(_, key)| self.open(key)).transpose()?;
        let identity = tls.identity.as_ref().map(|(certificate, _)| certificate.as_str()).zip(key.as_deref());
        Ok(Tls::new(&tls.authority, identity, tls.server_name.as_deref())?)
    }

    fn open(&self, sealed: &Sealed) -> Result<String> {
        Ok(String::from_utf8_lossy(&self.ports.secrets.open(BEAM_SECRET, sealed)?).into_owned())
    }
}
