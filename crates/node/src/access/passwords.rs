//! Checks passwords against SCRAM records, for the API and for Kafka's PLAIN.
//!
//! Hashing takes milliseconds, so it runs on blocking threads, a few at a time. Each address waits in a lane, and only the
//! head of a lane waits for a thread: a guesser's thousand connections hold up other addresses no more than one does.

use std::net::IpAddr;
use std::time::Duration;

use auth::Identity;
use auth::scram::ScramRecord;
use base::{ErrorCode, Millis};
use rpc::OpError;
use runtime::Clock;

use crate::handle::NodeHandle;

impl NodeHandle {
    /// Fails with `unauthenticated`, alike for a wrong password and an unknown user, or with `busy` after too many of those.
    pub(crate) async fn check_password(&self, peer: IpAddr, user: &str, password: &str) -> Result<Identity, OpError> {
        let delay = self.shared.logins.throttle.delay(peer, Clock.now().mono);
        if delay > Millis(0) {
            tokio::time::sleep(Duration::from_millis(delay.0)).await;
        }
        let current = || self.metadata().access.users.get(user).map(|it| (it.identity(), it.password.clone()));
        let known = current();
        let mut identity = self.verify(peer, user, password, known.clone()).await?;
        if identity.is_none() {
            self.catch_up().await;
            if current() != known {
                identity = self.verify(peer, user, password, current()).await?;
            }
        }
        identity.ok_or_else(|| {
            OpError::new(ErrorCode::Unauthenticated, format!("wrong user name or password for {}", quoted(user)))
                .hint("an administrator can set a new password with `muster user password NAME`")
        })
    }

    async fn verify(
        &self,
        peer: IpAddr,
        user: &str,
        password: &str,
        known: Option<(Identity, ScramRecord)>,
    ) -> Result<Option<Identity>, OpError> {
        let logins = &self.shared.logins;
        let throttle = logins.throttle.clone();
        let lane = logins.lane_of(peer).lock_owned().await;
        if let Some(left) = throttle.blocked(peer, user, Clock.now().mono) {
            let message = format!("too many wrong passwords for {} from this address", quoted(user));
            return Err(
                OpError::new(ErrorCode::Busy, message).hint(format!("try again in {} s", left.0.div_ceil(1_000)))
            );
        }
        let thread = logins.password_threads.clone().acquire_owned().await.expect("the semaphore is never closed");
        let (user, password) = (user.to_owned(), password.to_owned());
        // The thread holds the places and counts the failure, so that a caller gains nothing by hanging up.
        let checked = tokio::task::spawn_blocking(move || {
            let _held = (lane, thread);
            let (identity, record) = known.unzip();
            let right = record.unwrap_or_default().verify(&password);
            if !right {
                throttle.failed(peer, &user, Clock.now().mono);
            }
            identity.filter(|_| right)
        });
        checked.await.map_err(|_| OpError::new(ErrorCode::ShuttingDown, "this node is stopping"))
    }
}

fn quoted(user: &str) -> String {
    format!("{:?}", user.chars().take(auth::limits::NAME_BYTES_MAX).collect::<String>())
}
