//! One connection to a broker of the source, with one request at a time.

use std::io;

use auth::scram::{ScramClient, ScramMechanism};
use base::limits::LARGE_BATCH_BYTES_MAX;
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use super::records::FETCH_VERSION;

const RESPONSE_BYTES_MAX: usize = 4 * LARGE_BATCH_BYTES_MAX;

/// These are read for each connection, so that a changed secret takes effect.
#[derive(Default)]
pub struct Credentials {
    pub trust: Option<tls::Trust>,
    pub identity: Option<tls::Identity>,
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
    #[error("cannot be reached: {0}")]
    Unreachable(io::Error),
    #[error("closed the connection; check whether it needs `--tls`, `--user` or a certificate")]
    Closed(#[from] io::Error),
    #[error("fails the TLS handshake: {0}")]
    Tls(#[from] tls::ConnectError),
    #[error("does not speak Kafka's protocol, or needs `--tls`")]
    Malformed,
    #[error("sends an answer of more than {RESPONSE_BYTES_MAX} bytes")]
    TooLarge,
    #[error("is older than Apache Kafka 3.1, or is only a controller")]
    TooOld,
    #[error("does not offer that login; `--mechanism` can be: {0}")]
    Mechanism(String),
    #[error("refuses the login: {0}")]
    Login(String),
}

type Result<T> = std::result::Result<T, ConnectionError>;

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

pub(super) struct Connection {
    socket: Box<dyn Socket>,
    correlation_id: i32,
}

impl Connection {
    pub async fn open(address: &str, credentials: Credentials) -> Result<Connection> {
        let tcp = TcpStream::connect(address).await.map_err(ConnectionError::Unreachable)?;
        tcp.set_nodelay(true)?;
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host.trim_matches(['[', ']']));
        let socket: Box<dyn Socket> = match &credentials.trust {
            Some(trust) => Box::new(trust.connect_as(credentials.identity.as_ref(), host, tcp).await?),
            None => Box::new(tcp),
        };
        let mut connection = Connection { socket, correlation_id: 0 };
        let offered = connection.ask(&ApiVersionsRequest::default(), 0).await?.api_keys;
        let offers =
            |api: ApiKey, version| offered.iter().any(|it| it.api_key == api as i16 && it.max_version >= version);
        if !offers(ApiKey::Fetch, FETCH_VERSION) || !offers(ApiKey::ListGroups, 0) {
            return Err(ConnectionError::TooOld);
        }
        if let Some(login) = &credentials.login {
            connection.log_in(login).await?;
        }
        Ok(connection)
    }

    async fn log_in(&mut self, Login { user, password, scram }: &Login) -> Result<()> {
        let mechanism = scram.map_or("PLAIN", ScramMechanism::name);
        let handshake = self.ask(&SaslHandshakeRequest::default().with_mechanism(mechanism.into()), 1).await?;
        if handshake.error_code != 0 {
            return Err(match handshake.mechanisms.as_slice() {
                [] => ConnectionError::Login("this port takes none, so leave `--user` out".into()),
                offered => ConnectionError::Mechanism(itertools::join(offered, ", ").to_lowercase()),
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
        let mut answer = self.exchange(frame).await?;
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
