//! The client with which a link reads another cluster. It only reads, and leaves all decisions to the link's workers.
//!
//! Its requests have versions that Apache Kafka serves from 3.1 on, and Redpanda too.
//! No client library is used, because those decode batches into records and hide leader epochs.

mod catalog;
mod connection;
mod groups;
mod records;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, TopicName};
use kafka_protocol::protocol::Request;
use parking_lot::Mutex;
use stream::mirror::source::{SourceError, SourceResult};
use tokio::time::timeout;

use self::connection::Connection;
pub use self::connection::{Credentials, Login};

const ANSWER_WITHIN: Duration = Duration::from_secs(30);

type ReadCredentials = Box<dyn Fn() -> BoxFuture<'static, SourceResult<Credentials>> + Send + Sync>;

pub struct Client {
    bootstrap: Vec<String>,
    credentials: ReadCredentials,
    brokers: Mutex<BTreeMap<i32, String>>,
    /// This address answered the last request that any broker can answer.
    favourite: Mutex<Option<String>>,
    /// There are at most as many as there were requests at once.
    idle: Mutex<BTreeMap<String, Vec<Connection>>>,
    /// The connection for fetches from each broker, between two of them.
    fetching: Mutex<BTreeMap<i32, Connection>>,
}

impl Client {
    #[must_use]
    pub fn new(bootstrap: Vec<String>, credentials: ReadCredentials) -> Client {
        Client {
            bootstrap,
            credentials,
            brokers: Mutex::default(),
            favourite: Mutex::default(),
            idle: Mutex::default(),
            fetching: Mutex::default(),
        }
    }

    async fn ask_any<R: Request>(&self, request: &R, version: i16) -> SourceResult<R::Response> {
        let mut addresses = Vec::from_iter(self.favourite.lock().clone());
        addresses.extend(self.bootstrap.iter().chain(self.brokers.lock().values()).cloned());
        let mut first_error = None;
        for address in itertools::Itertools::unique(addresses.into_iter()) {
            match self.ask_at(&address, request, version).await {
                Ok(response) => {
                    *self.favourite.lock() = Some(address);
                    return Ok(response);
                }
                // The other brokers would refuse it too, and each may take its time for that.
                Err(error) if error.0.contains(" refuses the login: ") => return Err(error),
                Err(error) => _ = first_error.get_or_insert(error),
            }
        }
        Err(first_error.unwrap_or_else(|| SourceError("the link has no brokers".into())))
    }

    fn address(&self, broker: i32) -> SourceResult<String> {
        self.brokers.lock().get(&broker).cloned().ok_or_else(|| SourceError("the source has no leader for it".into()))
    }

    async fn ask<R: Request>(&self, broker: i32, request: &R, version: i16) -> SourceResult<R::Response> {
        self.ask_at(&self.address(broker)?, request, version).await
    }

    /// Fails if the connection of the last such request has broken, because the broker may have come back with another log.
    async fn ask_same_process<R: Request>(&self, broker: i32, request: &R, version: i16) -> SourceResult<R::Response> {
        let address = self.address(broker)?;
        let kept = self.fetching.lock().remove(&broker);
        let mut connection = match kept {
            Some(connection) => connection,
            None => Box::pin(self.connect(&address)).await?,
        };
        let answer = timeout(ANSWER_WITHIN, connection.ask(request, version)).await;
        let response = answer.map_err(|_| failure(&address, "does not answer"))?.map_err(|it| failure(&address, it))?;
        self.fetching.lock().insert(broker, connection);
        Ok(response)
    }

    async fn ask_at<R: Request>(&self, address: &str, request: &R, version: i16) -> SourceResult<R::Response> {
        loop {
            let idle = self.idle.lock().get_mut(address).and_then(Vec::pop);
            let is_reused = idle.is_some();
            let mut connection = match idle {
                Some(connection) => connection,
                None => Box::pin(self.connect(address)).await?,
            };
            match timeout(ANSWER_WITHIN, connection.ask(request, version)).await {
                Ok(Ok(response)) => {
                    self.idle.lock().entry(address.to_owned()).or_default().push(connection);
                    return Ok(response);
                }
                // Brokers close connections that are idle, or whose login has expired.
                Ok(Err(_)) if is_reused => {}
                Ok(Err(error)) => return Err(failure(address, error)),
                Err(_) => {
                    self.idle.lock().remove(address);
                    return Err(failure(address, "does not answer"));
                }
            }
        }
    }

    async fn offers(&self, broker: i32, api: ApiKey, version: i16) -> SourceResult<bool> {
        let address = self.address(broker)?;
        if let Some(connection) = self.idle.lock().get(&address).and_then(|idle| idle.last()) {
            return Ok(connection.offers(api, version));
        }
        let connection = Box::pin(self.connect(&address)).await?;
        let offers = connection.offers(api, version);
        self.idle.lock().entry(address).or_default().push(connection);
        Ok(offers)
    }

    async fn connect(&self, address: &str) -> SourceResult<Connection> {
        Connection::open(address, (self.credentials)().await?).await.map_err(|error| failure(address, error))
    }
}

fn failure(address: &str, reason: impl std::fmt::Display) -> SourceError {
    SourceError(format!("the source's broker {address} {reason}"))
}

fn check(code: i16) -> SourceResult<()> {
    use ResponseError::{ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed};
    let lacks = |right| Err(SourceError(format!("the link's user lacks a right at the source: {right}")));
    match ResponseError::try_from_code(code) {
        None => Ok(()),
        Some(TopicAuthorizationFailed) => lacks("Read or DescribeConfigs on the topic"),
        Some(GroupAuthorizationFailed) => lacks("Describe on the group"),
        Some(ClusterAuthorizationFailed) => lacks("Describe on the cluster"),
        Some(error) => Err(SourceError(format!("the source answers {error}"))),
    }
}

fn topic_name(name: &str) -> TopicName {
    TopicName(name.to_owned().into())
}
