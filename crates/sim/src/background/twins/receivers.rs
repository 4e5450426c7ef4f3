//! The servers behind webhooks. They lose requests, lose answers, refuse, and ask for pauses.

use std::time::Duration;

use async_trait::async_trait;
use base::ErrorCode;
use workers::ports::{Post, Response};
use workers::{Failure, Result};

use crate::background::outside::Shared;
use crate::check::background::webhooks;

pub struct Receivers(pub Shared);

#[async_trait]
impl workers::ports::Receivers for Receivers {
    async fn post(&self, post: Post) -> Result<Response> {
        let outside = &self.0;
        let answer = |status: u16, retry_after| Ok(Response { status, status_text: status.to_string(), retry_after });
        let no_answer = || Err(Failure::new(ErrorCode::Unreachable, "operation timed out"));

        outside.pause(0, 4).await;
        if outside.fault("webhook requests lost", 10) {
            return no_answer();
        }
        if outside.fault("webhook requests refused", 10) {
            return answer(503, outside.chance(50).then_some(Duration::from_secs(1)));
        }
        outside.with(|outside| {
            let verdict = outside.webhooks.accepted(&post.url, &post.body);
            outside.check(webhooks::IN_ORDER, verdict);
        });
        outside.count("events delivered");
        if outside.fault("webhook answers lost", 10) {
            outside.pause(0, 1_000).await;
            return no_answer();
        }
        answer(200, None)
    }
}
