//! A vault without encryption. Real keys are random, so a seed would not replay.

use std::future::ready;
use std::sync::Arc;

use async_trait::async_trait;
use auth::Sealed;
use base::{EndpointId, ErrorCode, Mono};
use engine::RequestError;
use futures::FutureExt;
use futures::future::BoxFuture;
use metadata::{ClusterKey, KeyCopies};
use ports::{Core, Vault};
use workers::Failure;

use crate::background::process::Port;

pub struct Secrets(pub Arc<Port>);

pub fn sealed(plain: &[u8]) -> Sealed {
    Sealed { key: 0, bytes: plain.to_vec() }
}

impl Vault for Secrets {
    fn seal<'a>(&'a self, _: &'a str, plain: &'a [u8], _: Mono) -> BoxFuture<'a, Result<Sealed, RequestError>> {
        ready(Ok(sealed(plain))).boxed()
    }

    fn open(&self, _: &str, sealed: &Sealed) -> Result<Vec<u8>, RequestError> {
        Ok(sealed.bytes.clone())
    }

    fn rotate(&self, _: Mono) -> BoxFuture<'_, Result<u32, RequestError>> {
        ready(Ok(0)).boxed()
    }
}

#[async_trait]
impl workers::ports::Secrets for Secrets {
    fn copy_key(&self, key: &ClusterKey, receivers: &[EndpointId]) -> KeyCopies {
        let state = self.0.metadata();
        let own_copy = state.nodes.get(&self.0.me()).and_then(|me| key.copies.get(&me.member.address.endpoint));
        receivers.iter().filter_map(|receiver| Some((*receiver, own_copy?.clone()))).collect()
    }

    async fn text(&self, name: &str) -> workers::Result<String> {
        let text = self.0.metadata().secrets.get(name).map(|it| String::from_utf8_lossy(&it.value.bytes).into_owned());
        text.ok_or_else(|| Failure::new(ErrorCode::NotFound, metadata::no_secret(name)))
    }
}
