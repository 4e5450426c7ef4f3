//! Posts the events of webhooks over HTTP.

use std::sync::LazyLock;
use std::time::Duration;

use async_trait::async_trait;
use base::ErrorCode;
use tls::outgoing::Client;
use workers::ports::{Post, Receivers, Response};
use workers::{Failure, Result};

const ANSWER_WITHIN: Duration = Duration::from_secs(10);

static CLIENT: LazyLock<Client> =
    LazyLock::new(|| Client::new(tls::Authorities::of_host(), |builder| builder.timeout(ANSWER_WITHIN)));

pub(super) struct Http;

#[async_trait]
impl Receivers for Http {
    async fn post(&self, post: Post) -> Result<Response> {
        let mut request = CLIENT.post(post.url).header("Content-Type", "application/json");
        if let Some(signature) = post.signature {
            request = request.header("X-Muster-Signature-256", signature);
        }
        if let Some(token) = post.bearer_token {
            request = request.bearer_auth(token);
        }
        let response = CLIENT.send(request.body(post.body)).await;
        let response = response.map_err(|failure| Failure::new(ErrorCode::Unreachable, failure.to_string()))?;
        Ok(Response {
            status: response.status().as_u16(),
            status_text: response.status().to_string(),
            retry_after: rpc::retry::retry_after(|name| response.headers().get(name)?.to_str().ok()),
        })
    }
}
