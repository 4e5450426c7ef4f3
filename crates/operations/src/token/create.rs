//! `token.create`: creates a token with which new nodes join.

use std::net::SocketAddr;

use base::Millis;
use metadata::{Command, CommandResult, token_hash};
use ports::{Ports, unexpected};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use wire::{JoinToken, TokenRecovery, TokenSeed};

use crate::common::{command, random};

/// How many members a token names. One that answers is enough to join.
const SEEDS_MAX: usize = 16;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// How many nodes can join with it.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 512))]
    uses: u32,
    /// After how many minutes it expires.
    #[serde(default = "day")]
    #[schemars(range(min = 1, max = 525_600))]
    expires_in_minutes: u32,
}

fn one() -> u32 {
    1
}

fn day() -> u32 {
    u32::try_from(crate::limits::JOIN_TOKEN_TTL_DEFAULT.0 / 60_000).unwrap_or(u32::MAX)
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Output {
    /// The id under which it is listed and revoked.
    id: u64,
    /// The token. It is shown only once: the cluster stores only a hash of its secret.
    pub token: String,
    /// How many nodes can join with it.
    uses: u32,
    /// When it expires, in milliseconds since 1970.
    expires_ms: i64,
    /// The command to run on the new host.
    command: String,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("token.create", "Create a token with which new nodes join", (Method::Post, "/v1/tokens"), run)
        .docs(
            "The token contains a secret and the addresses of members. Anyone who has it can add nodes to the cluster until it is \
             used up, expires or is revoked. It is shown only once. If you repeat the call through another node, even with the \
             same Idempotency-Key, it creates a second token: see both with `token list` and revoke one with `token revoke`.",
        )
        .examples(&[
            Example { command: "muster token create", says: "for one node, valid for a day" },
            Example { command: "muster token create --uses 10 --expires-in-minutes 60", says: "for ten nodes, valid for an hour" },
        ])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .audited(&["uses", "expires_in_minutes"])
        .text(text)
}

async fn run(mut call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    // The secret is made here, and the cluster keeps only its hash: a retry elsewhere gives another token, not half of one.
    call.once = None;
    let secret = random::<32>(&call)?;
    let expires = call.clock.now().wall.plus(Millis(u64::from(input.expires_in_minutes) * 60_000));
    let create = Command::CreateToken { secret_hash: token_hash(&secret), expires, uses: input.uses };
    let (result, metadata) = command(&call, create).await?;
    let CommandResult::TokenCreated { token_id: id } = result else { return Err(unexpected()) };
    let addresses = metadata.nodes.values().map(|node| &node.member.address).take(SEEDS_MAX);
    let seeds: Vec<TokenSeed> = addresses
        .map(|address| TokenSeed {
            endpoint: address.endpoint,
            direct: address.direct.clone(),
            relay_url: address.relay_url.clone(),
        })
        .collect();
    if seeds.is_empty() {
        return Err(OpError::failed_precondition("this node knows no member through which others could join"));
    }
    let incarnation = metadata.cluster_incarnation;
    let recovery = metadata.recovery.map(|id| TokenRecovery { incarnation, id });
    let token = JoinToken { cluster: metadata.cluster, id, secret, seeds, recovery };
    let command = if only_here(&token) {
        format!("muster join {token}")
    } else {
        format!("muster join {token} --peer-listen ADDR:PORT")
    };
    Ok(Output { id, token: token.to_string(), uses: input.uses, expires_ms: expires.0, command })
}

fn text(output: Output) -> String {
    let (token, command) = (human::one_line(&output.token), human::one_line(&output.command));
    if output.token.parse().is_ok_and(|token| only_here(&token)) {
        return format!(
            "{token}\n\nRun on the new host:\n\n  {command}\n\nOnly this host can use it, because the members listen for \
             other nodes on loopback. To let other hosts join, run `sudo muster init`, or start the members with --peer-listen \
             ADDR:PORT."
        );
    }
    format!(
        "{token}\n\nRun on the new host, after installing the package:\n\n  sudo muster join {token}\n\nWithout the \
         package, leave out sudo, and add --peer-listen ADDR:PORT with an address of the new host, such as 10.0.0.2:7401."
    )
}

/// Whether every member that the token names can be reached from its own host alone.
fn only_here(token: &JoinToken) -> bool {
    let loopback = |text: &String| text.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
    token.seeds.iter().all(|seed| seed.relay_url.is_none() && seed.direct.iter().all(loopback))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_says_from_where_a_token_can_be_used() {
        for (direct, here) in [
            (&["127.0.0.1:7401"][..], true),
            (&["127.0.0.1:7401", "[::1]:7401"], true),
            (&["127.0.0.1:7401", "10.0.0.1:7401"], false),
        ] {
            let direct = direct.iter().map(ToString::to_string).collect();
            let seeds = vec![TokenSeed { endpoint: base::EndpointId([1; 32]), direct, relay_url: None }];
            let token = JoinToken { cluster: base::ClusterId([2; 16]), id: 1, secret: [3; 32], seeds, recovery: None };
            assert_eq!(only_here(&token), here, "{token:?}");
            let shown =
                text(Output { id: 1, token: token.to_string(), uses: 1, expires_ms: 0, command: "muster join".into() });
            assert_eq!(shown.contains("Only this host can use it"), here, "{shown}");
        }
    }
}
