//! The leader of `__meta` gets and renews the certificates of apps, one at a time.

use std::collections::BTreeMap;

use base::simulation::{Plant, planted};
use base::{Millis, Mono};
use metadata::Command;
use metadata::acme::{ACCOUNT_PURPOSE, AcmeChange, Certificate, KEY_PURPOSE};

use crate::ports::{OrderError, Ports};
use crate::retry::Retry;
use crate::runners::while_leading;
use crate::{Context, Failure};

const LOOK_EVERY: Millis = Millis(1_000);
const ORDER_WITHIN: Millis = Millis(120_000);
const COMMIT_WITHIN: Millis = Millis(5_000);
/// The longest pause that an authority can ask for.
const RETRY_AFTER_MAX_MS: u128 = 7 * 24 * 3_600_000;
const REASON_CHARS_MAX: usize = 500;

pub(crate) async fn run(context: Context, ports: Ports) {
    while_leading(&context, || Renewer { context: &context, ports: &ports, not_before: BTreeMap::new() }.run()).await;
}

struct Renewer<'a> {
    context: &'a Context,
    ports: &'a Ports,
    /// To a clock that is ahead, every new certificate looks old. This keeps it from using up the authority's limits.
    not_before: BTreeMap<String, Mono>,
}

impl Renewer<'_> {
    async fn run(mut self) {
        loop {
            self.context.until(|metadata| !metadata.acme_hosts().is_empty()).await;
            self.context.sleep(LOOK_EVERY).await;
            // A new leader may not have applied what its predecessor got.
            if self.next_host().is_some()
                && self.context.latest(COMMIT_WITHIN).await.is_ok()
                && let Some(host) = self.next_host()
            {
                self.renew(host).await;
            }
        }
    }

    fn next_host(&mut self) -> Option<String> {
        let now = self.context.now();
        let metadata = self.context.metadata();
        self.not_before.retain(|_, until| now.mono < *until);
        let hosts = metadata.acme_hosts().into_iter().filter(|host| !self.not_before.contains_key(*host));
        let (due, host) = hosts
            .map(|host| {
                (metadata.acme.due(host, self.ports.authority.directory(), metadata.newest_cluster_key()), host)
            })
            .min()?;
        (due <= now.wall).then(|| host.to_owned())
    }

    async fn renew(&mut self, host: String) {
        let outcome = self.context.timeout(ORDER_WITHIN, self.order(&host)).await;
        let too_slow = || Err(OrderError::Other(format!("the authority did not finish within {ORDER_WITHIN}")));
        let error = match outcome.unwrap_or_else(too_slow) {
            Ok(certificate) => {
                self.not_before.insert(host.clone(), self.context.deadline(Millis(certificate.lifetime().0 / 10)));
                return self.commit(AcmeChange::Issued { host, certificate }).await;
            }
            Err(error) => error,
        };
        let mut retry_after_ms = None;
        match &error {
            OrderError::UnknownAccount => {
                let directory = self.ports.authority.directory().to_owned();
                self.commit(AcmeChange::Account { directory, credentials: None }).await;
            }
            OrderError::Limited { retry_after, .. } => {
                retry_after_ms = Some(retry_after.as_millis().min(RETRY_AFTER_MAX_MS) as u64)
            }
            OrderError::Other(_) | OrderError::Cluster(_) => {}
        }
        let reason: String = error.to_string().chars().take(REASON_CHARS_MAX).collect();
        tracing::warn!(host, reason, "cannot get a certificate");
        self.commit(AcmeChange::Failed { host, reason, retry_after_ms }).await;
    }

    async fn order(&self, host: &str) -> Result<Certificate, OrderError> {
        let authority = &self.ports.authority;
        let mut order = authority.order(&self.account().await?, host).await?;
        if let Some(answer) = order.challenge().filter(|_| !planted(Plant::ChallengeNotReplicated)) {
            self.commit(AcmeChange::Challenge { host: host.to_owned(), answer }).await;
        }
        let issued = order.finish().await?;
        let key = self.seal(KEY_PURPOSE, issued.key.as_bytes()).await?;
        Ok(Certificate {
            chain: issued.chain,
            key,
            valid_from: issued.valid_from,
            expires: issued.expires,
            directory: authority.directory().to_owned(),
        })
    }

    async fn account(&self) -> Result<Vec<u8>, OrderError> {
        let directory = self.ports.authority.directory().to_owned();
        let metadata = self.context.metadata();
        if let Some(sealed) =
            metadata.acme.accounts.get(&directory).filter(|it| it.key >= metadata.newest_cluster_key())
        {
            return Ok(self.ports.secrets.open(ACCOUNT_PURPOSE, sealed).map_err(Failure::from)?);
        }
        let plain = self.ports.authority.register().await?;
        let credentials = Some(self.seal(ACCOUNT_PURPOSE, &plain).await?);
        self.commit(AcmeChange::Account { directory, credentials }).await;
        Ok(plain)
    }

    async fn seal(&self, purpose: &str, plain: &[u8]) -> crate::Result<auth::Sealed> {
        Ok(self.ports.secrets.seal(purpose, plain, self.context.deadline(COMMIT_WITHIN)).await?)
    }

    /// Retries for as long as this node leads: without the record, the authority would be asked again.
    async fn commit(&self, change: AcmeChange) {
        let attempt = || self.context.commit(COMMIT_WITHIN, Command::ChangeAcme { change: change.clone() });
        let _ = Retry::every(LOOK_EVERY).run(self.context, |_| true, attempt).await;
    }
}
