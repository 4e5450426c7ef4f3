//! Counts the unfinished uploads to one app, so that one slow client cannot take all connections of its replicas.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::limits::ENTRANCE_UPLOADS_MAX;

#[derive(Default)]
pub(crate) struct Uploads(Mutex<BTreeMap<IpAddr, usize>>);

pub(crate) struct Place {
    uploads: Arc<Uploads>,
    network: IpAddr,
}

impl Uploads {
    pub fn enter(self: &Arc<Self>, client: IpAddr) -> Option<Place> {
        let network = auth::network_of(client);
        let mut counts = self.0.lock();
        let count = counts.entry(network).or_default();
        if *count == ENTRANCE_UPLOADS_MAX {
            return None;
        }
        *count += 1;
        Some(Place { uploads: self.clone(), network })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut counts = self.uploads.0.lock();
        if let Some(count @ 2..) = counts.remove(&self.network) {
            counts.insert(self.network, count - 1);
        }
    }
}
