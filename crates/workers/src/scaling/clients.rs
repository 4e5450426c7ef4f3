//! Counts the clients that have entered at this node for each app, and wakes the apps for which some wait.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::Millis;
use base::simulation::{Plant, planted};
use futures::future::join_all;
use metadata::{AppChange, Command, Metadata};
use minicbor::{Decode, Encode};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use crate::Context;
use crate::context::race;

const WAKE_WITHIN: Millis = Millis(2_000);
const WAKE_AGAIN_AFTER: Millis = Millis(100);

/// Only apps that sleep or scale are counted.
#[derive(Default)]
pub struct AppClients {
    apps: Mutex<BTreeMap<String, Counter>>,
    first_client: Notify,
}

/// A permit counts one client, because connections carry such permits anyway.
struct Counter {
    places: Arc<Semaphore>,
    arrived: u64,
}

#[derive(Clone, Copy, Default, Encode, Decode)]
pub(super) struct Clients {
    #[n(0)]
    pub present: u64,
    /// This total also reveals those who came and went between two reports.
    #[n(1)]
    pub arrived: u64,
}

impl Counter {
    fn read(&self) -> Clients {
        Clients { present: (Semaphore::MAX_PERMITS - self.places.available_permits()) as u64, arrived: self.arrived }
    }
}

impl AppClients {
    /// Counts a request or connection until the permit is dropped.
    pub fn enter(&self, app: &str) -> OwnedSemaphorePermit {
        let mut apps = self.apps.lock();
        let counter = apps
            .entry(app.to_owned())
            .or_insert_with(|| Counter { places: Arc::new(Semaphore::new(Semaphore::MAX_PERMITS)), arrived: 0 });
        counter.arrived += 1;
        if counter.read().present == 0 {
            self.first_client.notify_one();
        }
        counter.places.clone().try_acquire_owned().expect("memory runs out before the permits do")
    }

    pub(super) fn read(&self, metadata: &Metadata) -> BTreeMap<String, Clients> {
        let mut apps = self.apps.lock();
        apps.retain(|name, counter| metadata.apps.contains_key(name) || counter.read().present > 0);
        apps.iter().map(|(name, counter)| (name.clone(), counter.read())).collect()
    }

    fn awaited_sleepers(&self, metadata: &Metadata) -> BTreeSet<String> {
        let apps = self.apps.lock();
        let awaited = apps.iter().filter(|(_, counter)| counter.read().present > 0).map(|(name, _)| name);
        awaited.filter(|name| metadata.apps.get(*name).is_some_and(|app| app.is_asleep())).cloned().collect()
    }
}

/// It follows the state, not the arrivals: a request may be lost, and an app may fall asleep just after its client came.
pub(crate) async fn wake_for_clients(context: Context, clients: Arc<AppClients>) {
    loop {
        let found_sleeper =
            context.until(|metadata| !planted(Plant::WakeLost) && !clients.awaited_sleepers(metadata).is_empty());
        race(clients.first_client.notified(), found_sleeper).await;
        let wake = |name| {
            let change = AppChange::Wake("a client woke it".to_owned());
            context.commit(WAKE_WITHIN, Command::ChangeApp { name, change })
        };
        if join_all(clients.awaited_sleepers(&context.metadata()).into_iter().map(wake))
            .await
            .iter()
            .any(Result::is_err)
        {
            context.sleep(WAKE_AGAIN_AFTER).await;
        }
    }
}
