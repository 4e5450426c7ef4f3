//! Decides which replica a client is sent to, when the next one is tried, and how long the client waits while there is none.
//!
//! Published ports, guests, the HTTP entrance and the simulator all follow these decisions. They only connect and sleep.

use base::{Millis, hash64};
use minicbor::{Decode, Encode};

use super::Endpoint;

/// How long a client waits for a replica, unless its app says otherwise.
pub const REPLICA_WAIT_DEFAULT: Millis = Millis(5_000);
/// The pause after every replica has been tried.
const RETRY_AFTER: Millis = Millis(100);

/// Why a replica did not take a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum NotConnected {
    /// The replica is retired or full, or its node does not answer. Another one may be ready soon.
    #[n(0)]
    Unavailable,
    /// Nothing listens on the port.
    #[n(1)]
    Refused,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Choice {
    Try(Endpoint),
    Wait(Millis),
    /// Every replica has refused, or none was available in time.
    GiveUp(NotConnected),
}

/// One client's search for a replica.
#[derive(Debug)]
pub struct ReplicaSearch {
    patience: Millis,
    salt: u64,
    /// Since the last pause.
    missed: Vec<(Endpoint, NotConnected)>,
}

impl ReplicaSearch {
    /// `salt` differs between clients. It is hashed, because clients that call several apps in turn would keep in step with a counter.
    #[must_use]
    pub fn new(patience: Millis, salt: u64) -> ReplicaSearch {
        ReplicaSearch { patience, salt, missed: Vec::new() }
    }

    /// The next step after the client has `waited`. Each of the `candidates` comes with its running requests, if those are counted.
    pub fn next(&mut self, waited: Millis, candidates: impl IntoIterator<Item = (Endpoint, usize)>) -> Choice {
        let untried = candidates.into_iter().filter(|(endpoint, _)| self.missed.iter().all(|(it, _)| it != endpoint));
        let least_busy =
            untried.min_by_key(|(endpoint, running)| (*running, hash64(&[self.salt, endpoint.guest.vm.0])));
        let have_all_refused =
            !self.missed.is_empty() && self.missed.iter().all(|(_, why)| *why == NotConnected::Refused);
        match least_busy {
            // Even a client without patience is offered to every replica.
            Some((endpoint, _)) => Choice::Try(endpoint),
            None if have_all_refused => Choice::GiveUp(NotConnected::Refused),
            _ if waited >= self.patience => Choice::GiveUp(NotConnected::Unavailable),
            _ => {
                self.missed.clear();
                Choice::Wait(RETRY_AFTER)
            }
        }
    }

    /// Notes that the replica of the last [`Choice::Try`] has not taken the client.
    pub fn missed(&mut self, endpoint: Endpoint, why: NotConnected) {
        self.missed.push((endpoint, why));
    }
}

#[cfg(test)]
mod tests {
    use base::{NodeId, StartId, VmEpoch, VmId, VmIncarnation};

    use super::*;

    fn endpoint(vm: u64) -> Endpoint {
        let guest = StartId { vm: VmId(vm), epoch: VmEpoch(1), incarnation: VmIncarnation(1) };
        Endpoint { node: NodeId(1), guest, port: 80, is_retired: false }
    }

    /// Returns how a search ends when each replica fails in its own way, after how long, and after how many attempts.
    fn search(replicas: &[NotConnected]) -> (NotConnected, u64, usize) {
        let mut search = ReplicaSearch::new(Millis(1_000), 7);
        let (mut waited, mut attempts) = (0, 0);
        loop {
            match search.next(Millis(waited), (0..replicas.len() as u64).map(|vm| (endpoint(vm), 0))) {
                Choice::Try(endpoint) => {
                    attempts += 1;
                    search.missed(endpoint, replicas[endpoint.guest.vm.0 as usize]);
                }
                Choice::Wait(pause) => waited += pause.0,
                Choice::GiveUp(why) => return (why, waited, attempts),
            }
        }
    }

    #[test]
    fn a_client_waits_unless_every_replica_refuses() {
        use NotConnected::{Refused, Unavailable};
        assert_eq!(search(&[Refused, Refused, Refused]), (Refused, 0, 3));
        assert_eq!(search(&[Refused, Unavailable]), (Unavailable, 1_000, 22));
        assert_eq!(search(&[]), (Unavailable, 1_000, 0));
    }

    #[test]
    fn the_least_busy_replicas_share_the_clients() {
        let mut clients = [0; 3];
        for salt in 0..1_000 {
            let choice = ReplicaSearch::new(Millis(0), salt)
                .next(Millis(0), [0, 1, 2].map(|vm| (endpoint(vm), vm as usize / 2)));
            let Choice::Try(endpoint) = choice else { panic!("{choice:?}") };
            clients[endpoint.guest.vm.0 as usize] += 1;
        }
        assert!(clients[0] > 400 && clients[1] > 400 && clients[2] == 0, "{clients:?}");
    }
}
