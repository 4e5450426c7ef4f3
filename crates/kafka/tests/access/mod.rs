//! Logins and authorization, request by request. TLS and the mechanisms that need it are tested with stock clients, in testkit.

mod every_request;
mod logins;
mod rights;

use std::net::SocketAddr;

use auth::acl::{Acl, AclOperation, AclPermission, PatternType, ResourceType};
use auth::scram::ScramRecord;
use auth::{AccessMode, TokenHash};
use data_encoding::BASE64;
use kafka_protocol::messages::{ApiKey, SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::Request;
use metadata::{AccessChange, Command, CommandResult};
use ring::{digest, hmac, pbkdf2};

use crate::common::{Client, Node};

const PASSWORD: &str = "correct horse";

impl Node {
    fn change(&self, change: AccessChange) {
        assert_eq!(self.command(Command::ChangeAccess { change }), CommandResult::Done);
    }

    fn set_mode(&self, mode: AccessMode) {
        self.change(AccessChange::SetMode { mode, decoy_seed: TokenHash([9; 32]), admin: None });
    }

    fn add_user(&self, name: &str, roles: &[&str]) {
        let (grants, password) =
            (roles.iter().map(|it| it.parse().unwrap()).collect(), ScramRecord::new(PASSWORD, &[1; 16]));
        self.change(AccessChange::CreateUser { name: name.into(), grants, password });
    }
}

/// Logins are enforced. There are the topic `t` and the user `ann`, who has no role.
async fn start(change: impl FnOnce(&mut kafka::ListenerConfig)) -> (Node, SocketAddr) {
    let (node, address) = Node::start_with(change).await;
    node.set_mode(AccessMode::Enforced);
    node.add_user("ann", &[]);
    node.create("t", 1);
    (node, address)
}

fn allow_ann(operation: AclOperation, resource_type: ResourceType, name: &str) -> Acl {
    let (pattern_type, permission) = (PatternType::Literal, AclPermission::Allow);
    Acl { user: "ann".into(), resource_type, name: name.into(), pattern_type, operation, permission, host: None }
}

fn first_message(user: &str) -> String {
    format!("n,,n={user},r=nonce")
}

/// The client's final message of SCRAM-SHA-256.
fn proof(user: &str, password: &str, challenge: &[u8]) -> String {
    let challenge = str::from_utf8(challenge).unwrap();
    let fields: Vec<&str> = challenge.split(',').map(|field| &field[2..]).collect();
    let (salt, mut salted) = (BASE64.decode(fields[1].as_bytes()).unwrap(), [0; 32]);
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, fields[2].parse().unwrap(), &salt, password.as_bytes(), &mut salted);
    let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes());
    let (key, signed) = (sign(&salted, "Client Key"), format!("c=biws,r={}", fields[0]));
    let transcript = format!("{},{challenge},{signed}", &first_message(user)[3..]);
    let signature = sign(digest::digest(&digest::SHA256, key.as_ref()).as_ref(), &transcript);
    let proof: Vec<u8> = key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
    format!("{signed},p={}", BASE64.encode(&proof))
}

impl Client {
    async fn of(address: SocketAddr, user: &str) -> Client {
        let mut client = Client::connect(address).await;
        client.log_in(user, PASSWORD).await.unwrap();
        client
    }

    async fn call<R: Request>(&mut self, version: i16, request: R) -> R::Response {
        self.ask(ApiKey::try_from(R::KEY).unwrap(), version, &request).await
    }

    async fn handshake(&mut self, version: i16, mechanism: &'static str) -> i16 {
        self.call(version, SaslHandshakeRequest::default().with_mechanism(mechanism.into())).await.error_code
    }

    /// The lifetime of the session, or the error message.
    async fn log_in(&mut self, user: &str, password: &str) -> Result<i64, String> {
        assert_eq!(self.handshake(1, "SCRAM-SHA-256").await, 0);
        let message = |text: String| SaslAuthenticateRequest::default().with_auth_bytes(text.into());
        let challenge = self.call(2, message(first_message(user))).await.auth_bytes;
        let last = self.call(2, message(proof(user, password, &challenge))).await;
        if last.error_code == 0 { Ok(last.session_lifetime_ms) } else { Err(last.error_message.unwrap().to_string()) }
    }

    /// Whether a request for metadata is answered, rather than the connection closed.
    async fn is_served(&mut self) -> bool {
        self.send(ApiKey::Metadata, 12, &kafka_protocol::messages::MetadataRequest::default()).await;
        self.receive_bytes().await.is_some()
    }
}
