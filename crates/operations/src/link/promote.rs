//! `link.promote`: ends the copying, and makes the topics writable.

use base::{ErrorCode, Millis};
use metadata::Command;
use metadata::links::{LinkChange, LinkPhase};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::view::{LinkView, section};
use crate::common::{before_deadline, command};

const POLL: Millis = Millis(20);
/// A registry that limits its rate takes a while to tell the settings of thousands of subjects once more.
const DEADLINE: Millis = Millis(180_000);
const ANSWER_RESERVE: Millis = Millis(500);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The link.
    #[schemars(length(min = 1, max = 128))]
    name: String,
    /// Promote at once, without the source. What is not copied yet is lost.
    #[serde(default)]
    force: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    /// Each line names data of the source that the copy may lack.
    losses: Vec<String>,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("link.promote", "Make the topics of a link writable", (Method::Post, "/v1/links/{name}/promote"), run)
        .docs("Stop the source's producers and consumers first. Unless the copy is complete within 10 s, the link keeps following. A promotion is final.")
        .examples(&[Example { command: "muster link promote old", says: "finish a move" }, Example { command: "muster link promote old --force", says: "the source is lost" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .limits(rpc::Limits { deadline: DEADLINE, ..rpc::Limits::default() })
        .audited(&["name", "force"])
        .positional(&["name"])
        .text(text)
}

async fn run(call: Call<Ports>, Input { name, force }: Input) -> Result<Output, OpError> {
    let before = super::status::look(&call, &name).await?;
    command(&call, Command::ChangeLink { name: name.clone(), change: LinkChange::Promote { force } }).await?;
    let deadline = before_deadline(&call, ANSWER_RESERVE);
    while call.clock.now().mono < deadline {
        let metadata = call.context.core.metadata();
        let link = super::find(&metadata, &name)?;
        match link.phase {
            LinkPhase::Promoted => return Ok(Output { name, losses: losses(before, force) }),
            LinkPhase::Following => {
                let message = format!("link {name} is not promoted: {}", link.refusals.join(". Also, "));
                return Err(OpError::failed_precondition(message)
                    .hint("it keeps following; `--force` promotes what is copied so far"));
            }
            LinkPhase::Draining | LinkPhase::Promoting => {
                call.clock.sleep_until(call.clock.now().mono.plus(POLL)).await
            }
        }
    }
    let metadata = call.context.core.metadata();
    let obstacles = &super::find(&metadata, &name)?.obstacles;
    let reasons = if obstacles.is_empty() { String::new() } else { format!(": {}", obstacles.join(". Also, ")) };
    Err(OpError::new(ErrorCode::DeadlineExceeded, format!("the promotion of link {name} is still under way{reasons}"))
        .hint(format!(
            "it continues, and the link's topics stay read-only until it ends; see `muster link status {name}`"
        )))
}

fn losses(link: LinkView, force: bool) -> Vec<String> {
    let mut losses = link.missed;
    if !force || link.topics.is_empty() {
        return losses;
    }
    if let Some(ms) = link.measured_ago_ms {
        losses.push(format!("what reached the source after it last answered, {} ago", human::duration(ms)));
    }
    for topic in link.topics.iter().filter(|topic| topic.lag != Some(0)) {
        losses.push(format!("{} offsets of topic {}", human::optional(topic.lag, "an unknown number of"), topic.name));
    }
    losses.push("parts of the last transactions that span partitions".into());
    losses.push(
        "the last commits of groups and queues; one that has no position here begins where its settings say, by default at the end"
            .into(),
    );
    losses.push("topics, settings, ACLs and schemas of the last seconds".into());
    losses.extend(
        link.obstacles.iter().map(|obstacle| format!("whatever was not copied because of this obstacle: {obstacle}")),
    );
    losses
}

fn text(output: Output) -> String {
    let done = format!("link {} is promoted, and its topics are writable", human::one_line(&output.name));
    human::paragraphs([done, section("The copy may lack", &output.losses)])
}
