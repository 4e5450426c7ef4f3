//! A join that admits nobody: it shows whether the members can be reached, whether the token is good, and their time.
//!
//! It is an ordinary join request under a name that no node can have, with the hash of the token's secret in place of the
//! secret. So a member of an older release refuses it as a wrong token, and no member can spend the token by mistake.

use std::net::{SocketAddr, UdpSocket};

use base::{ErrorCode, Millis, Wall};
use engine::{Request, Target};
use futures::future::join_all;
use operations::clock_lead_ms;
use ports::Finding;
use runtime::{Clock, Registry, Supervisor};
use transport::{Identity, JoinError, Transport};
use wire::{JoinRequest, JoinToken, Member, Refusal, TokenSeed};

use crate::config::Config;
use crate::handle::NodeHandle;

const NAME: &str = "(dry run)";
/// Followed by the member's time, in milliseconds since 1970.
const PASSED: &str = "only a check by `muster doctor`, which passed at ";
/// How a release without dry runs ends its refusal of one.
const NOT_UNDERSTOOD: &str = "has another secret";
const CATCH_UP_WITHIN: Millis = Millis(4_000);
const NEW_TOKEN: &str = "create another token with `muster token create` on a member";

pub(crate) fn is_wanted(request: &JoinRequest) -> bool {
    request.member.name == NAME
}

/// The member's side. Only somebody who has the token learns anything.
pub(crate) async fn answer(handle: &NodeHandle, request: &JoinRequest) -> Refusal {
    if let Err(error) = handle.request_within(CATCH_UP_WITHIN, Target::Here, Request::Barrier).await {
        return Refusal::new(error.code, error.message);
    }
    let (metadata, now) = (handle.metadata(), Clock.now().wall);
    let problem = match metadata.tokens.get(&request.token_id).filter(|token| token.secret_hash == request.secret) {
        None => "is unknown or was revoked",
        Some(token) if token.uses_left == 0 => "was used already",
        Some(token) if token.expires < now => "has expired",
        Some(_) => return Refusal::new(ErrorCode::PermissionDenied, format!("{PASSED}{}", now.0)),
    };
    Refusal::new(ErrorCode::PermissionDenied, format!("join token {} {problem}", request.token_id))
}

/// The joiner's side: calls every member that the token names.
pub(super) async fn check(config: &Config, token: &JoinToken) -> Vec<Finding> {
    let (listen, mut findings) = source(config, token);
    let supervisor = Supervisor::new(tokio::runtime::Handle::current());
    let bound = async {
        let identity = Identity::from_secret(crate::random::bytes()?);
        let config = transport::TransportConfig { listen, ..config.transport(&identity) };
        Ok::<_, crate::NodeError>(Transport::bind(config, &supervisor, &Registry::new()).await?)
    };
    match bound.await {
        Ok((transport, _inboxes)) => {
            let called = join_all(token.seeds.iter().map(|seed| call(&transport, config, token, seed))).await;
            for finding in called.into_iter().flatten() {
                if findings.iter().all(|known| known.message != finding.message) {
                    findings.push(finding);
                }
            }
            transport.abandon().await;
        }
        Err(error) => {
            let remedy = format!("correct {}, and run the doctor again", config.named("peer_listen"));
            findings.push(Finding::error("peers", format!("the members cannot be called: {error}"), remedy));
        }
    }
    findings
}

/// From where to call: the node's own address and port if they will do, so that the same rules of a firewall apply.
fn source(config: &Config, token: &JoinToken) -> (SocketAddr, Vec<Finding>) {
    let (mut listen, mut findings, setting) = (config.peer_listen, Vec::new(), config.named("peer_listen"));
    let members: Vec<SocketAddr> = token.seeds.iter().flat_map(|seed| &seed.direct).flat_map(|it| it.parse()).collect();
    let remote = members.iter().find(|member| !member.ip().is_loopback());
    if let Some(own) = remote.and_then(|member| frontends::socket::source_towards(*member))
        && listen.ip().is_loopback()
        && config.relay.is_none()
    {
        let message = format!("the node would listen on {listen}, which other hosts cannot reach");
        listen.set_ip(own);
        findings.push(Finding::error("peers", message, format!("set {setting} to {listen}")));
    }
    if UdpSocket::bind(listen).is_err() || std::net::TcpListener::bind(listen).is_err() {
        listen.set_port(0);
    }
    (listen, findings)
}

async fn call(transport: &Transport, config: &Config, token: &JoinToken, seed: &TokenSeed) -> Vec<Finding> {
    let member = Member { name: NAME.to_owned(), versions: config.versions(), ..Member::default() };
    let secret = metadata::token_hash(&token.secret);
    let request = JoinRequest { cluster: token.cluster, token_id: token.id, secret, member };
    let (member, before) = (format!("the member at {}", seed.direct.join(", ")), Clock.now().wall);
    let refusal = match transport.join(std::slice::from_ref(seed), request).await {
        Err(JoinError::Refused { refusal, .. }) => refusal,
        Err(JoinError::Unreachable(failures)) => {
            let reason = failures.into_iter().map(|failure| failure.reason).collect::<String>();
            let remedy = match seed.direct.iter().all(|address| operations::is_loopback(address)) {
                true => "start it; for other hosts to join, set its peer_listen to an address that they reach",
                false => {
                    "check `muster status` there, and let UDP on that port through the firewalls, in both directions. If this host \
                     reaches that one only at a public address, run `sudo muster service configure --peer-advertise \
                     PUBLIC:7401` there, and create a new token"
                }
            };
            return vec![Finding::error("peers", format!("{member} cannot be asked: {reason}"), remedy)];
        }
        Ok(_) | Err(JoinError::NoSeeds) => return Vec::new(),
    };
    let mut findings = vec![Finding::ok("peers", format!("{member} answers"))];
    if let Some(time) = refusal.reason.strip_prefix(PASSED).and_then(|ms| ms.parse().ok()) {
        findings.push(Finding::ok("token", "the token is valid"));
        let lead_ms = clock_lead_ms(before, Wall(time), Clock.now().wall);
        findings.push(Finding::of_clock_skew(lead_ms.saturating_neg(), &member));
    } else if refusal.reason.ends_with(NOT_UNDERSTOOD) {
        let message =
            format!("{member} runs an older release, which does not support checking the token and the clock");
        findings.push(Finding::warning("token", message, "look at `muster token list` and `date` there"));
    } else if refusal.code == ErrorCode::UnsupportedVersion {
        findings.push(Finding::error("token", refusal.reason, "install the release that the members run"));
    } else {
        findings.push(Finding::error("token", refusal.reason, NEW_TOKEN));
    }
    findings
}
