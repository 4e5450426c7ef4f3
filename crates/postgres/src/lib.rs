//! PostgreSQL's protocol, as a frontend of the operation `sql.query`.
//!
//! Invariants: every statement passes the pipeline with the connection's credentials, so a revoked login stops working at
//! once. No password is asked for over an unencrypted connection from another host. SQL is never parsed in the node.

mod arrays;
mod connection;
mod copy;
mod error;
mod portal;
mod session;
mod settings;
mod startup;
mod values;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use auth::AccessMode;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use query_protocol::limits::POSTGRES_CONNECTIONS_MAX;
use rpc::{Credentials, Invocation, OpError, Output};
use tokio::net::TcpListener;
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;

/// Connections that have not logged in, beyond which the oldest one is closed.
const STARTING_MAX: usize = 128;
const LOGIN_WITHIN: Duration = Duration::from_secs(30);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The node.
pub trait Backend: Send + Sync {
    fn access_mode(&self) -> AccessMode;
    fn has_user(&self, name: &str) -> bool;
    fn invoke(&self, invocation: Invocation) -> BoxFuture<'_, Result<Output, OpError>>;
}

/// The process id and the secret with which a client cancels its query.
type CancelKey = (i32, i32);

struct Server {
    backend: Arc<dyn Backend>,
    acceptor: tls::Acceptor,
    /// As `strict` in `sql.query`.
    is_strict: bool,
    places: Arc<Semaphore>,
    cancels: Mutex<BTreeMap<CancelKey, Arc<Notify>>>,
}

impl Server {
    async fn call(
        &self,
        credentials: &Credentials,
        operation: &str,
        input: serde_json::Value,
    ) -> Result<Output, OpError> {
        let invocation = Invocation {
            frontend: "postgres",
            operation: operation.into(),
            credentials: credentials.clone(),
            input,
            ..Invocation::default()
        };
        self.backend.invoke(invocation).await
    }
}

/// Serves clients until it is dropped, which closes their connections.
///
/// The future is boxed so that this crate compiles it, and not the caller.
pub fn serve(
    listener: TcpListener,
    acceptor: tls::Acceptor,
    backend: Arc<dyn Backend>,
    is_strict: bool,
) -> BoxFuture<'static, ()> {
    let places = Arc::new(Semaphore::new(POSTGRES_CONNECTIONS_MAX));
    let server = Arc::new(Server { backend, acceptor, is_strict, places, cancels: Mutex::default() });
    Box::pin(accept(listener, server))
}

async fn accept(listener: TcpListener, server: Arc<Server>) {
    let mut starting = JoinSet::new();
    let mut by_age = Vec::new();
    let mut sessions = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, peer)) => {
                    let login = startup::admit(server.clone(), stream, peer.ip().to_canonical());
                    by_age.push(starting.spawn(tokio::time::timeout(LOGIN_WITHIN, login)));
                    by_age.retain(|task| !task.is_finished());
                    if by_age.len() > STARTING_MAX {
                        by_age.remove(0).abort();
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a PostgreSQL client");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
            Some(started) = starting.join_next() => {
                if let Ok(Ok(Ok(Some(session)))) = started {
                    sessions.spawn(session.run());
                }
            }
            Some(_) = sessions.join_next() => {}
        }
    }
}
