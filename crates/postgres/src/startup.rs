//! From a new connection to a session: TLS, and the login.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use auth::AccessMode;
use base::ErrorCode;
use data_encoding::BASE64;
use pgwire::messages::response::{GssEncResponse, SslResponse};
use pgwire::messages::startup::{Authentication, NegotiateProtocolVersion, SecretKey, Startup};
use pgwire::messages::{PgWireFrontendMessage as Frontend, SslNegotiationMetaMessage as Negotiation};
use query_protocol::limits::POSTGRES_CONNECTIONS_MAX;
use rpc::{Credentials, OpError};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::Server;
use crate::connection::Connection;
use crate::error::{Error, PROTOCOL_VIOLATION, Result, TOO_MANY_CONNECTIONS};
use crate::session::Session;

const PROTOCOL_3_0: i32 = 3 << 16;
const TOKEN_USER: &str = "token";

/// `None` if the client was refused, or only came to cancel a query.
pub(crate) async fn admit(server: Arc<Server>, stream: TcpStream, peer: IpAddr) -> Result<Option<Session>> {
    stream.set_nodelay(true)?;
    let mut connection = negotiate(&server, stream).await?;
    connection.context.awaiting_frontend_ssl = false;
    let startup = match connection.receive().await? {
        Frontend::Startup(startup) => startup,
        Frontend::CancelRequest(request) => {
            if let SecretKey::I32(secret) = request.secret_key
                && let Some(cancel) = server.cancels.lock().get(&(request.pid, secret))
            {
                cancel.notify_one();
            }
            connection.stream.shutdown().await?;
            return Ok(None);
        }
        _ => return Ok(None),
    };
    connection.context.awaiting_frontend_startup = false;
    let admitted = log_in(&server, &mut connection, &startup, peer).await.and_then(|credentials| {
        let full = |_| {
            Error::new(
                TOO_MANY_CONNECTIONS,
                format!("the node has {POSTGRES_CONNECTIONS_MAX} connections, which is its limit"),
            )
        };
        Ok((credentials, server.places.clone().try_acquire_owned().map_err(full)?))
    });
    match admitted {
        Ok((credentials, place)) => {
            if let Some(notice) = crate::settings::startup_notice(startup.parameters.iter()) {
                connection.send(crate::error::warning(&notice)).await?;
            }
            Session::new(server, connection, credentials, place).map(Some)
        }
        Err(error) => {
            connection.close_with(&error).await;
            Ok(None)
        }
    }
}

async fn negotiate(server: &Server, stream: TcpStream) -> Result<Connection> {
    let mut connection = Connection::new(tls::Stream::Plain(stream));
    // With logins, a certificate is on its way, and the handshake waits for it.
    let offers_tls = server.acceptor.has_certificate() || server.backend.access_mode() != AccessMode::Off;
    loop {
        match connection.receive().await? {
            Frontend::SslNegotiation(Negotiation::PostgresGss(_)) => connection.send(GssEncResponse::Refuse).await?,
            Frontend::SslNegotiation(Negotiation::PostgresSsl(_)) if offers_tls => break,
            Frontend::SslNegotiation(Negotiation::PostgresSsl(_)) => connection.send(SslResponse::Refuse).await?,
            _ => return Ok(connection),
        }
    }
    connection.send(SslResponse::Accept).await?;
    connection.flush().await?;
    // Bytes that came before the handshake are dropped, so that nobody can slip them into the encrypted session.
    let tls::Stream::Plain(stream) = connection.stream else { unreachable!("it was made plain above") };
    Ok(Connection::new(server.acceptor.accept(stream).await.map_err(io::Error::other)?))
}

async fn log_in(server: &Server, connection: &mut Connection, startup: &Startup, peer: IpAddr) -> Result<Credentials> {
    let extensions: Vec<_> = startup.parameters.keys().filter(|name| name.starts_with("_pq_.")).cloned().collect();
    if startup.protocol_number_minor > 0 || !extensions.is_empty() {
        connection.send(NegotiateProtocolVersion::new(PROTOCOL_3_0, extensions)).await?;
    }
    let user = startup.parameters.get("user").map_or("", String::as_str);
    let mut credentials = Credentials {
        peer: Some(peer),
        tls: connection.stream.is_encrypted(),
        // Libpq sends the certificate in ~/.postgresql for every user.
        certificate: connection.stream.client_certificate().filter(|it| it.name == user).map(|it| it.proof),
        user_agent: startup.parameters.get("application_name").cloned(),
        ..Credentials::default()
    };
    let needs_login = match server.backend.access_mode() {
        AccessMode::Off => false,
        // A client without a password hangs up when it is asked for one.
        AccessMode::Trial => credentials.is_remote() || user == TOKEN_USER || server.backend.has_user(user),
        AccessMode::Enforced => true,
    };
    if needs_login && credentials.certificate.is_none() {
        credentials.check_encrypted().map_err(|error| error.hint("connect with sslmode=verify-full"))?;
        connection.send(Authentication::CleartextPassword).await?;
        let Frontend::PasswordMessageFamily(answer) = connection.receive().await? else {
            return Err(Error::new(PROTOCOL_VIOLATION, "a password was expected"));
        };
        credentials.token = Some(authorization(user, &answer.into_password()?.password));
    }
    let hint = match (needs_login, &credentials.certificate) {
        (false, _) => "other hosts need a login: run `muster access enable` on the node",
        (true, None) => "give a user of muster with the password, or the user `token` with an API token",
        (true, Some(_)) => "get a new certificate from `muster tls issue`, or connect without one",
    };
    let explain = |error: OpError| error.hint_if(ErrorCode::Unauthenticated, hint);
    server.call(&credentials, "access.whoami", serde_json::json!({})).await.map_err(explain)?;
    connection.send(Authentication::Ok).await?;
    Ok(credentials)
}

fn authorization(user: &str, password: &str) -> String {
    if user == TOKEN_USER && password.starts_with(auth::TOKEN_PREFIX) {
        format!("Bearer {password}")
    } else {
        format!("Basic {}", BASE64.encode(format!("{user}:{password}").as_bytes()))
    }
}
