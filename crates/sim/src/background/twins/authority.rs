//! An ACME server with short-lived certificates. It fails, limits requests and forgets accounts.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base::{Millis, Wall};
use rpc::Clock;
use workers::ports::{self, IssuedCertificate, OrderError};

use crate::background::outside::Shared;
use crate::background::process::Port;
use crate::check::background::apps::CERTIFIED;

#[derive(Clone)]
pub struct Authority {
    pub outside: Shared,
    pub process: Arc<Port>,
}

struct Order {
    authority: Authority,
    host: String,
    token: String,
    is_finalized: bool,
}

#[async_trait]
impl ports::Authority for Authority {
    fn directory(&self) -> &str {
        "simulated"
    }

    async fn register(&self) -> Result<Vec<u8>, OrderError> {
        self.outside.pause(1, 100).await;
        Ok(b"account".to_vec())
    }

    async fn renewal_window(&self, _: &[u8], _: &str) -> Option<ports::RenewalWindow> {
        self.outside.pause(1, 100).await;
        let revokes = self.outside.fault("certificates to be revoked", 200);
        revokes.then_some(ports::RenewalWindow { start: Wall(0), end: Wall(1), ask_again_in: Millis(60_000) })
    }

    async fn order(&self, _: &[u8], host: &str, _: Option<&str>) -> Result<Box<dyn ports::Order>, OrderError> {
        self.outside.pause(1, 300).await;
        if self.outside.fault("ACME accounts forgotten", 30) {
            return Err(OrderError::UnknownAccount);
        }
        if self.outside.fault("ACME orders limited", 50) {
            return Err(OrderError::Limited { reason: "too many".into(), retry_after: Duration::from_secs(20) });
        }
        Ok(Box::new(Order {
            authority: self.clone(),
            host: host.to_owned(),
            token: self.outside.below(u64::MAX).to_string(),
            is_finalized: false,
        }))
    }
}

#[async_trait]
impl ports::Order for Order {
    fn challenge(&self) -> Option<String> {
        Some(format!("{}.key", self.token))
    }

    fn is_finalized(&self) -> bool {
        self.is_finalized
    }

    async fn finish(&mut self) -> Result<IssuedCertificate, OrderError> {
        let Authority { outside, process } = &self.authority;
        outside.pause(1, 500).await;
        let state = outside.state();
        if state.acme_hosts().contains(self.host.as_str()) && !state.acme.hosts.contains_key(&self.host) {
            outside.with(|outside| outside.check(CERTIFIED, Err(format!("no node can answer for {}", self.host))));
        }
        // A later leader may have replaced the challenge.
        let is_answered =
            || state.acme.answer(&self.host, &self.token).is_some() && !outside.fault("ACME challenges failed", 50);
        if !self.is_finalized && !is_answered() {
            return Err(OrderError::Other("the challenge was not answered".into()));
        }
        self.is_finalized = true;
        if outside.fault("downloads of certificates failed", 50) {
            return Err(OrderError::Other("the connection broke".into()));
        }
        outside.count("certificates issued");
        let valid_from = process.now().wall;
        Ok(IssuedCertificate {
            chain: self.token.clone(),
            key: String::new(),
            valid_from,
            expires: valid_from.plus(Millis(9_000)),
        })
    }
}
