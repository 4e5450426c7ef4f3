//! The leader of `__meta` gets and renews the certificates of apps, one at a time.

use std::collections::BTreeMap;

use base::simulation::{Plant, planted};
use base::{Millis, Mono, Wall};
use metadata::Command;
use metadata::acme::{ACCOUNT_PURPOSE, AcmeChange, Certificate, KEY_PURPOSE};

use crate::ports::{Order, OrderError, Ports, RenewalWindow};
use crate::retry::Retry;
use crate::runners::while_leading;
use crate::{Context, Failure};

const LOOK_EVERY: Millis = Millis(1_000);
const ORDER_WITHIN: Millis = Millis(120_000);
const COMMIT_WITHIN: Millis = Millis(5_000);
/// The longest pause that an authority can ask for.
const RETRY_AFTER_MAX_MS: u128 = 7 * 24 * 3_600_000;
const REASON_CHARS_MAX: usize = 500;
/// Bounds for the time between two questions about a certificate's renewal (RFC 9773, section 4.3).
const ASK_EVERY_MIN: Millis = Millis(60_000);
const ASK_EVERY_MAX: Millis = Millis(6 * 3_600_000);
const ASK_WITHIN: Millis = Millis(10_000);
/// An authority that wants every new certificate replaced at once is followed this rarely.
const EARLY_RENEWAL_PAUSE: Millis = Millis(3_600_000);
/// So often, the download of an issued certificate is tried before another one is ordered.
const DOWNLOADS_MAX: u32 = 6;

pub(crate) async fn run(context: Context, ports: Ports) {
    while_leading(&context, || Renewer { context: &context, ports: &ports, hosts: BTreeMap::new() }.run()).await;
}

struct Renewer<'a> {
    context: &'a Context,
    ports: &'a Ports,
    hosts: BTreeMap<String, Host>,
}

/// The renewal state of one host name. Only the leader has it, in memory.
#[derive(Default)]
struct Host {
    /// To a clock that is ahead, every new certificate looks old. This keeps it from using up the authority's limits.
    not_before: Mono,
    /// How long an early renewal that the authority asks for is put off, because the last renewal was on its advice too.
    early_pause: Millis,
    /// The time that the authority has suggested for renewing the current certificate.
    advised: Option<Wall>,
    ask_at: Mono,
    /// An order whose certificate has not been fetched yet, and how often that was tried.
    unfinished: Option<(Box<dyn Order>, u32)>,
}

impl Renewer<'_> {
    async fn run(mut self) {
        loop {
            self.context.until(|metadata| !metadata.acme_hosts().is_empty()).await;
            self.context.sleep(LOOK_EVERY).await;
            let metadata = self.context.metadata();
            let wanted = metadata.acme_hosts().into_iter();
            self.hosts = wanted.map(|name| (name.to_owned(), self.hosts.remove(name).unwrap_or_default())).collect();
            // A new leader may not have applied what its predecessor got.
            if self.next_host().is_some()
                && self.context.latest(COMMIT_WITHIN).await.is_ok()
                && let Some(host) = self.next_host()
            {
                self.renew(host).await;
            } else {
                self.ask_for_advice().await;
            }
        }
    }

    fn next_host(&self) -> Option<String> {
        let now = self.context.now();
        let metadata = self.context.metadata();
        let wanted = metadata.acme_hosts();
        let hosts =
            self.hosts.iter().filter(|(name, host)| host.not_before <= now.mono && wanted.contains(name.as_str()));
        let due = |name, host: &Host| {
            metadata.acme.due(name, self.ports.authority.directory(), metadata.newest_cluster_key(), host.advised)
        };
        let (due, name) = hosts.map(|(name, host)| (due(name, host), name)).min()?;
        (due <= now.wall).then(|| name.clone())
    }

    /// The host's certificate, if this authority has issued it.
    fn certificate(&self, host: &str) -> Option<Certificate> {
        let certificate = self.context.metadata().acme.hosts.get(host)?.certificate.clone();
        certificate.filter(|it| it.directory == self.ports.authority.directory())
    }

    /// Asks about one certificate whose turn it is. An authority that is about to revoke it names a time in the past.
    async fn ask_for_advice(&mut self) {
        let now = self.context.now().mono;
        let mut due = self.hosts.iter().filter(|(_, host)| host.ask_at <= now);
        let Some((name, certificate)) = due.find_map(|(name, _)| Some((name.clone(), self.certificate(name)?))) else {
            return;
        };
        let window = match self.stored_account() {
            Some(Ok(account)) => self
                .context
                .timeout(ASK_WITHIN, self.ports.authority.renewal_window(&account, &certificate.chain))
                .await
                .flatten(),
            _ => None,
        };
        let host = self.hosts.entry(name).or_default();
        let pause = window.as_ref().map_or(EARLY_RENEWAL_PAUSE, |window| window.ask_again_in);
        host.ask_at = now.plus(pause.clamp(ASK_EVERY_MIN, ASK_EVERY_MAX));
        let Some(RenewalWindow { start, end, .. }) = window.filter(|window| window.start < window.end) else { return };
        // Each certificate has its own moment in the window, and keeps it when the question is repeated.
        let draw = base::hash64(&[certificate.valid_from.0.cast_unsigned()]);
        host.advised = Some(start.plus(Millis(draw % end.0.abs_diff(start.0))));
        // The pause after an order is against a wrong clock. A window this early is the authority's wish by its own clock.
        if start < certificate.valid_from.plus(Millis(certificate.lifetime().0 / 2)) {
            host.not_before = host.not_before.min(now.plus(host.early_pause));
        }
    }

    async fn renew(&mut self, host: String) {
        let mut unfinished = self.hosts.get_mut(&host).and_then(|host| host.unfinished.take());
        let outcome = self.context.timeout(ORDER_WITHIN, self.order(&host, &mut unfinished)).await;
        let too_slow = || Err(OrderError::Other(format!("the authority did not finish within {ORDER_WITHIN}")));
        let known = self.hosts.entry(host.clone()).or_default();
        let error = match outcome.unwrap_or_else(too_slow) {
            Ok(certificate) => {
                *known = Host {
                    not_before: self.context.deadline(Millis(certificate.lifetime().0 / 10)),
                    early_pause: if known.advised.is_some() { EARLY_RENEWAL_PAUSE } else { Millis(0) },
                    ..Host::default()
                };
                return self.commit(AcmeChange::Issued { host, certificate }).await;
            }
            Err(error) => error,
        };
        known.unfinished = unfinished.filter(|(order, attempts)| order.is_finalized() && *attempts < DOWNLOADS_MAX);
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

    /// Continues the `current` order, or places one there.
    async fn order(&self, host: &str, current: &mut Option<(Box<dyn Order>, u32)>) -> Result<Certificate, OrderError> {
        let authority = &self.ports.authority;
        let (order, attempts) = match current {
            Some(current) => current,
            None => {
                let replaced = self.certificate(host).map(|certificate| certificate.chain);
                let order = authority.order(&self.account().await?, host, replaced.as_deref()).await?;
                if let Some(answer) = order.challenge().filter(|_| !planted(Plant::ChallengeNotReplicated)) {
                    self.commit(AcmeChange::Challenge { host: host.to_owned(), answer }).await;
                }
                current.insert((order, 0))
            }
        };
        *attempts += 1;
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

    fn stored_account(&self) -> Option<Result<Vec<u8>, Failure>> {
        let metadata = self.context.metadata();
        let sealed = metadata.acme.accounts.get(self.ports.authority.directory())?;
        (sealed.key >= metadata.newest_cluster_key())
            .then(|| self.ports.secrets.open(ACCOUNT_PURPOSE, sealed).map_err(Failure::from))
    }

    async fn account(&self) -> Result<Vec<u8>, OrderError> {
        if let Some(stored) = self.stored_account() {
            return Ok(stored?);
        }
        let directory = self.ports.authority.directory().to_owned();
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
