//! The simple and the extended query protocol. A transaction only groups statements: each reads the log as it is then.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use futures::{FutureExt, StreamExt};
use pgwire::messages::PgWireFrontendMessage as Frontend;
use pgwire::messages::copy::{CopyData, CopyDone};
use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{
    BindComplete, CloseComplete, ParseComplete, PortalSuspended, TARGET_TYPE_BYTE_STATEMENT,
};
use pgwire::messages::response::{CommandComplete, EmptyQueryResponse, ReadyForQuery, TransactionStatus};
use pgwire::messages::startup::{BackendKeyData, ParameterStatus, SecretKey};
use query_protocol::POSTGRES_SETTINGS;
use query_protocol::limits::{POSTGRES_STATEMENTS_MAX, QUERY_TIME_DEFAULT};
use rpc::{Credentials, Output};
use serde_json::Value;
use tokio::sync::{Notify, OwnedSemaphorePermit};

use crate::connection::Connection;
use crate::copy::CopyOut;
use crate::error::{self, Error, Result};
use crate::portal::{Portal, Rows, Statement, list};
use crate::settings::Command;
use crate::{CancelKey, Server};

/// The memory of one connection's statements, and likewise of its portals.
const KEPT_BYTES_MAX: usize = 2 << 20;

/// Statements or portals by name, each with its size.
struct Named<T>(BTreeMap<Option<String>, (T, usize)>);

impl<T> Named<T> {
    fn insert(&mut self, name: Option<String>, (item, bytes): (T, usize)) -> Result<()> {
        self.0.remove(&name);
        if self.0.len() >= POSTGRES_STATEMENTS_MAX
            || self.0.values().map(|(_, bytes)| bytes).sum::<usize>() > KEPT_BYTES_MAX
        {
            let message = format!(
                "a connection may keep {POSTGRES_STATEMENTS_MAX} statements, of {} in all",
                rpc::human::limit(KEPT_BYTES_MAX as u64)
            );
            return Err(Error::new(error::LIMIT_EXCEEDED, message));
        }
        self.0.insert(name, (item, bytes));
        Ok(())
    }

    fn get(&mut self, name: &Option<String>) -> Result<&mut T> {
        let unknown = || {
            Error::new(
                error::UNKNOWN_STATEMENT,
                format!("there is no statement or portal {:?}", name.as_deref().unwrap_or_default()),
            )
        };
        self.0.get_mut(name).map(|(item, _)| item).ok_or_else(unknown)
    }
}

pub(crate) struct Session {
    server: Arc<Server>,
    connection: Connection,
    credentials: Credentials,
    key: CancelKey,
    cancel: Arc<Notify>,
    status: TransactionStatus,
    timeout_s: Option<u64>,
    /// Those of the open transaction, the oldest first. There is nothing to undo, so they only end a failure.
    savepoints: Vec<u64>,
    statements: Named<Statement>,
    _place: OwnedSemaphorePermit,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.server.cancels.lock().remove(&self.key);
    }
}

impl Session {
    pub fn new(
        server: Arc<Server>,
        connection: Connection,
        credentials: Credentials,
        place: OwnedSemaphorePermit,
    ) -> Result<Session> {
        let random = getrandom::u64().map_err(|error| std::io::Error::other(error.to_string()))?;
        let key = ((random >> 33) as i32, random as i32);
        let cancel = server.cancels.lock().entry(key).or_default().clone();
        Ok(Session {
            server,
            connection,
            credentials,
            key,
            cancel,
            status: TransactionStatus::Idle,
            timeout_s: None,
            savepoints: Vec::new(),
            statements: Named(BTreeMap::new()),
            _place: place,
        })
    }

    pub async fn run(mut self) {
        if let Err(error) = self.converse().await {
            self.connection.close_with(&error).await;
        }
    }

    async fn converse(&mut self) -> Result<()> {
        for (name, value) in POSTGRES_SETTINGS {
            self.connection.send(ParameterStatus::new(name.into(), value.into())).await?;
        }
        self.connection.send(BackendKeyData::new(self.key.0, SecretKey::I32(self.key.1))).await?;
        let mut portals = Named(BTreeMap::new());
        loop {
            self.connection.send(ReadyForQuery::new(self.status)).await?;
            let mut message = self.connection.receive().await?;
            // A request to cancel that came between two queries has no effect.
            self.cancel.notified().now_or_never();
            // After an error, everything up to the next Sync is skipped.
            let mut has_failed = false;
            while !matches!(message, Frontend::Sync(_)) {
                if matches!(message, Frontend::Terminate(_)) {
                    return self.connection.flush().await;
                }
                let is_simple = !has_failed && matches!(message, Frontend::Query(_));
                if !has_failed && let Err(error) = self.handle(message, &mut portals).await {
                    has_failed = true;
                    self.report(error).await?;
                }
                if is_simple {
                    break;
                }
                message = self.connection.receive().await?;
            }
            if self.status != TransactionStatus::Transaction {
                portals.0.clear();
            }
        }
    }

    async fn report(&mut self, error: Error) -> Result<()> {
        if error.is_fatal() {
            return Err(error);
        }
        if self.status == TransactionStatus::Transaction {
            self.status = TransactionStatus::Error;
        }
        self.connection.send(error.response("ERROR")).await
    }

    async fn handle(&mut self, message: Frontend, portals: &mut Named<Portal>) -> Result<()> {
        use pgwire::messages::Message;
        match message {
            Frontend::Query(query) => self.run_script(&query.query).await,
            Frontend::Parse(parse) => {
                let bytes = parse.message_length();
                self.statements.insert(parse.name, (Statement::new(&parse.query, parse.type_oids)?, bytes))?;
                self.connection.send(ParseComplete::new()).await
            }
            Frontend::Bind(bind) => {
                let portal = Portal::bound(self.statements.get(&bind.statement_name)?.clone(), &bind)?;
                let bytes =
                    portal.statement.text.len() + 4 * (portal.statement.parameter_oids.len() + bind.message_length());
                portals.insert(bind.portal_name, (portal, bytes))?;
                self.connection.send(BindComplete::new()).await
            }
            Frontend::Describe(describe) if describe.target_type == TARGET_TYPE_BYTE_STATEMENT => {
                self.describe_statement(describe.name).await
            }
            Frontend::Describe(describe) => {
                let portal = portals.get(&describe.name)?;
                self.open(portal, false).await?;
                self.describe(portal).await
            }
            Frontend::Execute(execute) => {
                let rows_max = usize::try_from(execute.max_rows).ok().filter(|rows| *rows > 0);
                self.execute(portals.get(&execute.name)?, rows_max).await
            }
            Frontend::Close(close) => {
                if close.target_type == TARGET_TYPE_BYTE_STATEMENT {
                    self.statements.0.remove(&close.name);
                } else {
                    portals.0.remove(&close.name);
                }
                self.connection.send(CloseComplete::new()).await
            }
            Frontend::Flush(_) => self.connection.flush().await,
            _ => Err(Error::new(error::PROTOCOL_VIOLATION, "muster only answers queries")),
        }
    }

    async fn run_script(&mut self, script: &str) -> Result<()> {
        let statements = query_protocol::text::statements(script).all;
        if statements.is_empty() {
            return self.connection.send(EmptyQueryResponse::new()).await;
        }
        for text in statements {
            let mut portal = Portal::unbound(Statement::new(text, Vec::new())?);
            if let Err(mut error) = self.open(&mut portal, false).await {
                let before = query_protocol::text::before(script, text);
                error.position = error.position.map(|position| position + before.chars().count());
                return Err(error);
            }
            if portal.described_rows().is_some() {
                self.describe(&mut portal).await?;
            }
            self.execute(&mut portal, None).await?;
        }
        Ok(())
    }

    async fn describe_statement(&mut self, name: Option<String>) -> Result<()> {
        let mut portal = Portal::unbound(self.statements.get(&name)?.clone());
        self.open(&mut portal, true).await?;
        let oids = &mut self.statements.get(&name)?.parameter_oids;
        let found = portal.rows.as_ref().map_or(&[][..], |rows| &rows.parameter_oids);
        oids.resize(oids.len().max(found.len()), 0);
        for (oid, needed) in oids.iter_mut().zip(found).filter(|(oid, _)| **oid == 0) {
            *oid = *needed;
        }
        self.connection.send(ParameterDescription::new(oids.clone())).await?;
        portal.name = name;
        self.describe(&mut portal).await
    }

    async fn describe(&mut self, portal: &mut Portal) -> Result<()> {
        let Some(rows) = portal.described_rows() else { return self.connection.send(NoData::new()).await };
        let description = rows.description(&portal.formats);
        portal.statement.columns = Some(rows.columns.clone());
        if let Ok(statement) = self.statements.get(&portal.name)
            && statement.text == portal.statement.text
        {
            statement.columns.clone_from(&portal.statement.columns);
        }
        self.connection.send(description).await
    }

    /// Starts the query, unless it runs already.
    async fn open(&mut self, portal: &mut Portal, dry_run: bool) -> Result<()> {
        match portal.statement.command {
            Command::End(_) | Command::RollbackTo(_) => {}
            _ if self.status == TransactionStatus::Error => {
                return Err(Error::new(error::FAILED_TRANSACTION, "the transaction has failed: end it with ROLLBACK"));
            }
            _ if portal.rows.is_some() => {}
            Command::Show(name, value) => portal.rows = Some(Rows::single(name, value)),
            Command::ShowTimeout => {
                let seconds = self.timeout_s.unwrap_or(QUERY_TIME_DEFAULT.0 / 1_000);
                portal.rows = Some(Rows::single("statement_timeout", &format!("{seconds}s")));
            }
            Command::Query | Command::Copy(_) => {
                let input = portal.input(dry_run, self.timeout_s, self.server.is_strict);
                let call = self.server.call(&self.credentials, "sql.query", input);
                let output = unless_interrupted(&mut self.connection, &self.cancel, call).await?;
                let Output::Stream(items) = output.map_err(|error| Error::of_query(error, &portal.statement.text))?
                else {
                    unreachable!("a query is a stream")
                };
                portal.rows = Some(unless_interrupted(&mut self.connection, &self.cancel, Rows::begin(items)).await??);
            }
            _ => {}
        }
        Ok(())
    }

    async fn execute(&mut self, portal: &mut Portal, rows_max: Option<usize>) -> Result<()> {
        self.open(portal, false).await?;
        let tag = match (&portal.statement.command, &mut portal.rows) {
            (Command::Copy(copy), Some(rows)) => return self.copy_out(copy, rows).await,
            (_, Some(rows)) => {
                if portal.statement.columns.as_ref().is_some_and(|told| !rows.conform_to(told)) {
                    return Err(Error::columns_changed());
                }
                return self.send_rows(rows, &portal.formats, rows_max).await;
            }
            (Command::Begin, _) => {
                self.status = TransactionStatus::Transaction;
                "BEGIN"
            }
            (Command::End(tag), _) => {
                self.savepoints.clear();
                match std::mem::replace(&mut self.status, TransactionStatus::Idle) {
                    TransactionStatus::Error => "ROLLBACK",
                    _ => tag,
                }
            }
            (Command::Savepoint(name), _) => {
                if self.status == TransactionStatus::Idle {
                    return Err(Error::new(error::NO_TRANSACTION, "a savepoint needs a transaction"));
                }
                self.savepoints.drain(..self.savepoints.len().saturating_sub(POSTGRES_STATEMENTS_MAX));
                self.savepoints.push(digest(name));
                "SAVEPOINT"
            }
            (Command::Release(name), _) => {
                self.savepoints.truncate(self.savepoint(name)?);
                "RELEASE"
            }
            (Command::RollbackTo(name), _) => {
                self.savepoints.truncate(self.savepoint(name)? + 1);
                self.status = TransactionStatus::Transaction;
                "ROLLBACK"
            }
            (Command::Timeout { seconds, is_local }, _) => {
                self.timeout_s = *seconds;
                if *is_local {
                    let notice = "SET LOCAL holds for the whole session here; end it with RESET statement_timeout";
                    self.connection.send(error::warning(notice)).await?;
                }
                "SET"
            }
            (Command::IgnoredSetting(name), _) => {
                self.connection.send(error::warning(&format!("the setting {name} has no effect in muster"))).await?;
                "SET"
            }
            (Command::Deallocate(name), _) => {
                self.statements.0.retain(|known, _| name.is_some() && known != name);
                if name.is_some() { "DEALLOCATE" } else { "DEALLOCATE ALL" }
            }
            (Command::Discard, _) => {
                self.statements.0.clear();
                self.timeout_s = None;
                "DISCARD ALL"
            }
            (Command::Ignored(tag), _) => tag,
            _ => return self.connection.send(EmptyQueryResponse::new()).await,
        };
        self.connection.send(CommandComplete::new(tag.into())).await
    }

    /// The position of the latest savepoint of this name.
    fn savepoint(&self, name: &str) -> Result<usize> {
        let found = self.savepoints.iter().rposition(|known| *known == digest(name));
        found.ok_or_else(|| Error::new(error::UNKNOWN_SAVEPOINT, format!("there is no savepoint {name:?}")))
    }

    async fn send_rows(&mut self, rows: &mut Rows, formats: &[i16], rows_max: Option<usize>) -> Result<()> {
        let mut sent = 0;
        while Some(sent) != rows_max {
            let Some(row) = self.next_row(rows).await? else {
                return self.connection.send(CommandComplete::new(format!("SELECT {sent}"))).await;
            };
            let encoded = rows.encode(&row, formats)?;
            self.connection.send(encoded).await?;
            sent += 1;
        }
        self.connection.send(PortalSuspended::new()).await
    }

    async fn copy_out(&mut self, copy: &CopyOut, rows: &mut Rows) -> Result<()> {
        let (response, header) = (copy.response(rows), copy.header(rows));
        self.connection.send(response).await?;
        if let Some(header) = header {
            self.connection.send(CopyData::new(header)).await?;
        }
        let mut sent = 0_u64;
        while let Some(row) = self.next_row(rows).await? {
            let data = copy.row(rows, &row, sent == 0)?;
            self.connection.send(CopyData::new(data)).await?;
            sent += 1;
        }
        if let Some(trailer) = copy.trailer(sent == 0) {
            self.connection.send(CopyData::new(trailer)).await?;
        }
        self.connection.send(CopyDone::new()).await?;
        self.connection.send(CommandComplete::new(format!("COPY {sent}"))).await
    }

    /// Waits for a row, and passes the query's warnings on.
    async fn next_row(&mut self, rows: &mut Rows) -> Result<Option<Value>> {
        while rows.waiting.is_empty()
            && let Some(items) = &mut rows.items
        {
            let Some(mut item) =
                unless_interrupted(&mut self.connection, &self.cancel, items.next()).await?.transpose()?
            else {
                rows.items = None;
                break;
            };
            rows.waiting = item["rows"].as_array_mut().map(std::mem::take).unwrap_or_default().into();
            for warning in list(&item["summary"]["warnings"]) {
                self.connection.send(error::warning(warning.as_str().unwrap_or_default())).await?;
            }
        }
        Ok(rows.waiting.pop_front())
    }
}

/// Savepoints are kept by this, so that long names take no memory.
fn digest(name: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(name)
}

async fn unless_interrupted<T>(
    connection: &mut Connection,
    cancel: &Notify,
    work: impl Future<Output = T>,
) -> Result<T> {
    tokio::select! {
        outcome = work => Ok(outcome),
        () = cancel.notified() => Err(Error::new(error::CANCELED, "canceling statement due to user request")),
        error = connection.closed() => Err(error),
    }
}
