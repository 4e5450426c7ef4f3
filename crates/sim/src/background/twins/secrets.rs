//! A vault without encryption. Real keys are random, so a seed would not replay.

use std::future::ready;
use std::sync::Arc;

use auth::Sealed;
use base::{ErrorCode, Mono};
use engine::RequestError;
use futures::FutureExt;
use futures::future::BoxFuture;
use operations::{Core, Vault};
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

impl workers::ports::Secrets for Secrets {
    fn text<'a>(&'a self, name: &'a str) -> BoxFuture<'a, workers::Result<String>> {
        let text = self.0.metadata().secrets.get(name).map(|it| String::from_utf8_lossy(&it.value.bytes).into_owned());
        ready(text.ok_or_else(|| Failure::new(ErrorCode::NotFound, metadata::no_secret(name)))).boxed()
    }
}
