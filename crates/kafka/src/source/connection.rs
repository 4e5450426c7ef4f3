//! One connection to a broker of the source, with one request at a time.

use std::io;
use std::time::Duration;

use auth::scram::{ScramClient, ScramMechanism};
use base::limits::LARGE_BATCH_BYTES_MAX;
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use tls::outgoing::{Cause, Encryption, Socket, Unreachable};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::records::FETCH_VERSION;

const RESPONSE_BYTES_MAX: usize = 4 * LARGE_BATCH_BYTES_MAX;

const CONNECT_WITHIN: Duration = Duration::from_secs(5);
/// Brokers delay their refusals by `connection.failed.authentication.delay.ms`.
const LOG_IN_WITHIN: Duration = Duration::from_secs(20);
const MECHANISMS: [&str; 3] = ["plain", "scram-sha-256", "scram-sha-512"];

/// These are read for each connection, so that a changed secret takes effect.
#[derive(Default)]
pub struct Credentials {
    pub encryption: Option<Encryption>,
    pub login: Option<Login>,
}

pub struct Login {
    pub user: String,
    pub password: String,
    /// `None` is PLAIN.
    pub scram: Option<ScramMechanism>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    #[error("{}", explain(.0))]
    Unreachable(Unreachable),
    #[error("does not answer")]
    Silent,
    #[error("does not answer the login")]
    SilentLogin,
    #[error("closed the connection; check whether it needs `--tls`, `--user` or a certificate")]
    Closed(#[from] io::Error),
    #[error("does not speak Kafka's protocol, or needs `--tls`")]
    Malformed,
    #[error("sends an answer of more than {RESPONSE_BYTES_MAX} bytes")]
    TooLarge,
    #[error("is older than Apache Kafka 3.1, or is only a controller")]
    TooOld,
    #[error("does not offer version {1} of the request {0:?}, which links need")]
    NotOffered(ApiKey, i16),
    #[error(
        "offers only logins that links do not support ({0}); give it a listener with SCRAM, PLAIN or client certificates"
    )]
    NoMechanism(String),
    #[error("does not offer that login; `--mechanism` can be: {0}")]
    Mechanism(String),
    #[error("refuses the login: {0}")]
    Login(String),
}

type Result<T> = std::result::Result<T, ConnectionError>;

fn explain(failure: &Unreachable) -> String {
    let through = failure.proxy.as_ref().map(|proxy| format!(" through the proxy {proxy}")).unwrap_or_default();
    let remedy = match failure.cause {
        Cause::ClassicCertificate => Some(
            "add the brokers' own certificates to `--ca-secret`, or accept all such ones of its authority with `--classic-certificates`",
        ),
        Cause::UnknownAuthority { .. } => Some("put it, or its authority, into the secret of `--ca-secret`"),
        Cause::NoTls => Some("check `--tls` and the port"),
        ref other => other.remedy(),
    };
    format!(
        "cannot be reached{through}: {}{}",
        failure.cause,
        remedy.map(|text| format!("; {text}")).unwrap_or_default()
    )
}

pub(super) struct Connection {
    socket: Box<dyn Socket>,
    correlation_id: i32,
    offered: Vec<ApiVersion>,
}

impl Connection {
    pub async fn open(address: &str, credentials: Credentials) -> Result<Connection> {
        let socket = tls::outgoing::connect(address, credentials.encryption.as_ref(), CONNECT_WITHIN).await;
        let socket = socket.map_err(ConnectionError::Unreachable)?;
        let mut connection = Connection { socket, correlation_id: 0, offered: Vec::new() };
        let versions = timeout(CONNECT_WITHIN, connection.ask(&ApiVersionsRequest::default(), 0)).await;
        connection.offered = versions.map_err(|_| ConnectionError::Silent)??.api_keys;
        if !connection.offers(ApiKey::Fetch, FETCH_VERSION) || !connection.offers(ApiKey::ListGroups, 0) {
            return Err(ConnectionError::TooOld);
        }
        if let Some(login) = &credentials.login {
            timeout(LOG_IN_WITHIN, connection.log_in(login)).await.map_err(|_| ConnectionError::SilentLogin)??;
        }
        Ok(connection)
    }

    pub fn offers(&self, api: ApiKey, version: i16) -> bool {
        self.offered.iter().any(|known| known.api_key == api as i16 && known.max_version >= version)
    }

    async fn log_in(&mut self, Login { user, password, scram }: &Login) -> Result<()> {
        let mechanism = scram.map_or("PLAIN", ScramMechanism::name);
        let handshake = self.ask(&SaslHandshakeRequest::default().with_mechanism(mechanism.into()), 1).await?;
        if handshake.error_code != 0 {
            let offered = Vec::from_iter(handshake.mechanisms.iter().map(|name| name.to_lowercase()));
            let usable = Vec::from_iter(MECHANISMS.into_iter().filter(|ours| offered.iter().any(|name| name == ours)));
            return Err(match (&offered[..], &usable[..]) {
                ([], _) => ConnectionError::Login("this port takes none, so leave `--user` out".into()),
                (_, []) => ConnectionError::NoMechanism(offered.join(", ")),
                _ => ConnectionError::Mechanism(usable.join(", ")),
            });
        }
        let Some(mechanism) = *scram else { return self.authenticate(format!("\0{user}\0{password}")).await.map(drop) };
        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(|error| ConnectionError::Login(error.to_string()))?;
        let client = ScramClient::new(mechanism, user, &random);
        let challenge = self.authenticate(client.first()).await?;
        let (proof, expected) =
            client.prove(password, &challenge).map_err(|error| ConnectionError::Login(error.to_string()))?;
        if self.authenticate(proof).await? != expected {
            return Err(ConnectionError::Login("it does not know the password".into()));
        }
        Ok(())
    }

    async fn authenticate(&mut self, message: String) -> Result<Bytes> {
        let answer = self.ask(&SaslAuthenticateRequest::default().with_auth_bytes(message.into()), 1).await?;
        match answer.error_code {
            0 => Ok(answer.auth_bytes),
            _ => Err(ConnectionError::Login(answer.error_message.unwrap_or_default().to_string())),
        }
    }

    /// After an error, or if this is cancelled, the connection is unusable.
    pub async fn ask<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some("muster-link".into()));
        let mut frame = BytesMut::zeroed(4);
        let malformed = |_| ConnectionError::Malformed;
        header.encode(&mut frame, R::header_version(version)).map_err(malformed)?;
        request.encode(&mut frame, version).map_err(malformed)?;
        // A broker hangs up on a request that it does not know.
        let mut answer = self.exchange(frame).await.map_err(|error| match ApiKey::try_from(R::KEY) {
            Ok(api) if !self.offered.is_empty() && !self.offers(api, version) => {
                ConnectionError::NotOffered(api, version)
            }
            _ => error,
        })?;
        if ResponseHeader::decode(&mut answer, R::Response::header_version(version)).map_err(malformed)?.correlation_id
            != self.correlation_id
            || !crate::shape::responses::is_sound(R::KEY, version, &answer)
        {
            return Err(ConnectionError::Malformed);
        }
        R::Response::decode(&mut answer, version).map_err(malformed)
    }

    /// The frame begins with room for its length.
    async fn exchange(&mut self, mut frame: BytesMut) -> Result<Bytes> {
        let length = frame.len() as u32 - 4;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        self.socket.write_all(&frame).await?;
        self.socket.flush().await?;
        let length = self.socket.read_u32().await? as usize;
        if length > RESPONSE_BYTES_MAX {
            return Err(if self.correlation_id == 1 { ConnectionError::Malformed } else { ConnectionError::TooLarge });
        }
        let mut answer = BytesMut::with_capacity(length).limit(length);
        while answer.has_remaining_mut() {
            if self.socket.read_buf(&mut answer).await? == 0 {
                return Err(ConnectionError::Closed(io::ErrorKind::UnexpectedEof.into()));
            }
        }
        Ok(answer.into_inner().freeze())
    }
}
