//! The task that sets a guest up and follows its program. It does the same for a new guest and an adopted one.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::ErrorCode;
use guest_protocol::limits::LOG_CHUNK_BYTES_MAX;
use guest_protocol::{Answer, Exit, PROTOCOL_WITH_CALLS, PROTOCOL_WITH_VOLUME_USE, Request, Root, Setup, Status};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;
use wire::agent::AgentHello;

use super::{Guest, Secrets, clock, setup};
use crate::agent::printable;
use crate::console::pause_after;

const NEWS_QUEUE: usize = 4;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// What the supervisor is told. Whatever a guest claims, all but output comes at most once.
pub(crate) enum News {
    Ready,
    Output(Vec<u8>),
    Healthy,
    Unhealthy(String),
    Finished(Exit),
}

/// Dropping it ends the task.
pub(crate) struct Session {
    pub(crate) guest: Arc<Guest>,
    /// None for a VM without options, which needs no set-up.
    pub(crate) root: Option<Root>,
    pub(crate) is_attempt: bool,
    pub(crate) has_health_check: bool,
    pub(crate) news: mpsc::Receiver<News>,
    boot_id: watch::Sender<Option<String>>,
    tasks: JoinSet<()>,
}

struct Follower {
    guest: Arc<Guest>,
    directory: PathBuf,
    news: mpsc::Sender<News>,
    told: Status,
    secrets: Secrets,
}

impl Session {
    pub(crate) fn start(
        directory: &Path,
        guest: Arc<Guest>,
        paused: watch::Receiver<bool>,
        secrets: Secrets,
    ) -> Session {
        let calls = guest.calls.clone();
        let setup = setup::load(directory);
        let root = setup.as_ref().map(|setup| setup.root);
        let is_attempt =
            setup.iter().flat_map(|setup| &setup.program.env).any(|entry| entry.starts_with("MUSTER_ATTEMPT="));
        let has_health_check = setup.as_ref().is_some_and(|setup| setup.health.is_some());
        let ((sender, news), (boot_id, mut boots)) = (mpsc::channel(NEWS_QUEUE), watch::channel(None));
        let mut follower = Follower {
            guest: Arc::clone(&guest),
            directory: directory.to_owned(),
            news: sender,
            told: Status::default(),
            secrets,
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut booted = boots.changed().await;
            // A whole system reboots in place.
            while booted.is_ok() {
                tokio::select! {
                    again = boots.changed() => booted = again,
                    _ = async { tokio::join!(follower.run(setup.as_ref()), clock::keep(&calls, paused.clone())) } => {}
                }
                follower.guest.ready.store(false, Ordering::SeqCst);
                sleep(RETRY_PAUSE).await;
            }
        });
        Session { guest, root, is_attempt, has_health_check, news, boot_id, tasks }
    }

    pub(crate) fn on_hello(&self, hello: &AgentHello) {
        self.guest.agentless.store(false, Ordering::SeqCst);
        self.guest.knows_volume_use.store(hello.protocol >= PROTOCOL_WITH_VOLUME_USE, Ordering::SeqCst);
        if hello.protocol < PROTOCOL_WITH_CALLS {
            return self.guest.outdated.store(true, Ordering::SeqCst);
        }
        let new = Some(printable(&hello.boot_id));
        self.boot_id.send_if_modified(|known| std::mem::replace(known, new.clone()) != new);
    }

    pub(crate) fn on_missing_agent(&self) {
        self.guest.agentless.store(true, Ordering::SeqCst);
    }

    /// Asks the guest to power off, and to kill its program after `grace`. False if its agent takes no calls.
    pub(crate) fn stop(&mut self, grace: Duration) -> bool {
        let takes_calls = self.boot_id.borrow().is_some();
        if takes_calls {
            let calls = self.guest.calls.clone();
            self.tasks
                .spawn(async move { drop(calls.call(Request::Stop { grace_ms: grace.as_millis() as u64 }).await) });
        }
        takes_calls
    }
}

impl Follower {
    async fn run(&mut self, setup: Option<&Setup>) {
        let calls = self.guest.calls.clone();
        clock::set(&calls).await;
        let Some(setup) = setup else { return self.guest.ready.store(true, Ordering::SeqCst) };
        loop {
            let mut is_set_up = false;
            // An adopted guest usually has its set-up, and is followed even if this node cannot open its secrets.
            if let Ok(setup) = self.secrets.fill(setup.clone()).await {
                is_set_up = calls.call(Request::Setup(Box::new(setup))).await.is_ok();
            }
            self.follow(is_set_up).await;
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns when the agent needs its set-up. A clone is busy until it has that.
    async fn follow(&mut self, is_set_up: bool) {
        let mut seen = Status::default();
        let mut log_offset = self.guest.inherited_log_offset.swap(0, Ordering::SeqCst);
        loop {
            match self.guest.calls.call(Request::Watch { seen: seen.clone(), log_offset }).await {
                Ok(Answer::Status { status, mut log }) => {
                    let texts = status.unhealthy.iter().chain(&status.failing);
                    let texts = texts.chain(status.exit.iter().map(|exit| &exit.reason));
                    let pause =
                        texts.map(|text| pause_after(text.as_bytes())).sum::<Duration>() + pause_after(&log.bytes);
                    log.bytes.truncate(LOG_CHUNK_BYTES_MAX);
                    log_offset = log.end();
                    self.guest.log_offset.store(log_offset, Ordering::SeqCst);
                    self.tell(&status, log.bytes).await;
                    seen = status;
                    sleep(pause).await;
                }
                Err(refusal) if refusal.code == ErrorCode::NotFound => return,
                Err(refusal) if refusal.code == ErrorCode::Busy && !is_set_up => return,
                _ => sleep(RETRY_PAUSE).await,
            }
        }
    }

    async fn tell(&mut self, status: &Status, output: Vec<u8>) {
        self.guest.ready.store(status.ready, Ordering::SeqCst);
        let told = &mut self.told;
        let mut news = vec![News::Output(output)];
        news.extend((status.ready && !std::mem::replace(&mut told.ready, true)).then_some(News::Ready));
        // An image's check can recover.
        if status.unhealthy.is_none()
            && status.failing.is_none()
            && status.exit.is_none()
            && told.unhealthy.take().is_some()
        {
            told.healthy = false;
        }
        // A check may still succeed after the program has failed.
        if status.healthy && !told.healthy && told.unhealthy.is_none() {
            told.healthy = true;
            news.push(News::Healthy);
        }
        if let (Some(detail), None) = (status.unhealthy.as_ref().or(status.failing.as_ref()), &told.unhealthy) {
            news.push(News::Unhealthy(told.unhealthy.insert(printable(detail)).clone()));
        }
        if let (Some(exit), None) = (&status.exit, &told.exit) {
            let exit = told.exit.insert(Exit { code: exit.code, reason: printable(&exit.reason) });
            setup::save_exit(&self.directory, exit);
            news.push(News::Finished(exit.clone()));
        }
        for item in news {
            let _ = self.news.send(item).await;
        }
    }
}
