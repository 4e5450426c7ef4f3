//! How the nodes of a large cluster learn of those that they do not gossip with.
//!
//! ```text
//!   learner -- what I lead; what has changed since number 40? --> each voter of __meta, about once a second
//!           <-- these leaders, up to number 43; these nodes are silent; these replicas lag --
//! ```
//!
//! A voter keeps nothing for those who ask, so lost and repeated messages need no care. Voters answer without a majority,
//! so requests find the leaders of partitions while `__meta` has none. News is used for routing only. No election, lease or
//! placement depends on it.

use base::limits::{LEARNER_CONTACT_INTERVAL, TICK};
use base::simulation::{Plant, planted};
use base::{GroupId, Millis, Mono, NodeId, hash64};
use wire::{Channel, Gossip, KnownLeader, News, NewsCursor, NewsRequest, PeerMessage, Relay};

use crate::core::NodeCore;
use crate::limits::{NEWS_FAN_OUT_LEADERS_MAX, NEWS_LEADERS_MAX, NEWS_MISSING_MAX, PARTNER_GOSSIP_INTERVAL};

/// A node that hears no voter asks other members, with pauses that double from the first to the second.
const SEARCH_PAUSE_MIN: Millis = Millis(3_000);
const SEARCH_PAUSE_MAX: Millis = Millis(24_000);

/// When this node asks for news.
#[derive(Debug, Default)]
pub(crate) struct NewsSchedule {
    /// This node has begun to lead a group, which the voters should learn soon.
    pub is_urgent: bool,
    /// As the driver was told last.
    pub relays: crate::Relays,
    asked: Option<Mono>,
    search: Option<Search>,
}

/// The voters that a node knows may all have gone while it was away.
#[derive(Clone, Copy, Debug)]
struct Search {
    due: Mono,
    pause: Millis,
    last_asked: NodeId,
}

impl NodeCore {
    /// Asks the voters for news, if it is time. A voter asks only while it has no leader: it may be no voter any more.
    pub(crate) fn ask_for_news(&mut self) {
        let now = self.now.mono;
        let Some(neighbours) = self.peers.neighbours() else { return };
        // The round of gossip that this goes with may come a little early.
        let interval = if self.news.is_urgent { PARTNER_GOSSIP_INTERVAL } else { LEARNER_CONTACT_INTERVAL };
        let is_due = self.news.asked.is_none_or(|at| now.plus(TICK).since(at) >= interval);
        let has_leader = self.present_leader(GroupId::META).is_some();
        if !is_due || neighbours.is_voter && has_leader {
            return;
        }
        (self.news.asked, self.news.is_urgent) = (Some(now), false);
        let mut asked: Vec<NodeId> = neighbours.voters.iter().copied().collect();
        if has_leader || asked.iter().any(|voter| self.peers.hears(*voter, now)) {
            self.news.search = None;
        } else {
            asked.extend(self.search());
        }
        let leads: Vec<_> = self.leaders.led_by(self.me()).filter_map(|group| self.leaders.known(group)).collect();
        let missing = self.leaders.next_missing(NEWS_MISSING_MAX);
        for node in asked {
            let request =
                NewsRequest { after: *self.peers.cursor(node), leads: leads.clone(), missing: missing.clone() };
            self.send_relay(node, Relay::Request(request));
        }
    }

    /// The next member to ask for the way to the voters, if it is time.
    fn search(&mut self) -> Option<NodeId> {
        let now = self.now.mono;
        let search = self.news.search.get_or_insert_with(|| {
            let start = hash64(&[self.config.seed]) % self.peers.count().max(1) as u64;
            let last_asked = self.peers.nodes().nth(start as usize).unwrap_or_default();
            Search { due: now.plus(SEARCH_PAUSE_MIN), pause: SEARCH_PAUSE_MIN, last_asked }
        });
        // The first message to a node may be too old to be sent once there is a connection, so each is asked several times.
        if now < search.due {
            return (search.pause > SEARCH_PAUSE_MIN).then_some(search.last_asked);
        }
        search.pause = Millis(2 * search.pause.0).min(SEARCH_PAUSE_MAX);
        search.due = now.plus(search.pause);
        search.last_asked = self.peers.next_after(search.last_asked)?;
        Some(search.last_asked)
    }

    fn send_relay(&mut self, to: NodeId, relay: Relay) {
        let lagging = Some(self.controllers.lag.own_report(self.me()));
        let gossip = Gossip { lagging, relay: Some(Box::new(relay)), ..self.gossip_with(Vec::new()) };
        self.send(to, Channel::Control, PeerMessage::Gossip(gossip));
    }

    /// Handles the part of a gossip that concerns news. Gossip of a node that gets none of this one's is answered: its tables
    /// are older or newer, and it expects to hear from this node.
    pub(crate) fn on_relay(&mut self, from: NodeId, relay: Option<Relay>) {
        match relay {
            Some(Relay::Request(request)) => {
                self.learn_leaders(&request.leads);
                let news = self.news_for(&request);
                self.send_relay(from, Relay::Answer(Some(news)));
            }
            Some(Relay::Answer(Some(news))) => self.on_news_of(from, news),
            None if self.peers.neighbours().is_some_and(|neighbours| !neighbours.is_close(from)) => {
                self.send_relay(from, Relay::Answer(None));
            }
            Some(Relay::Answer(None)) | None => {}
        }
    }

    fn news_for(&self, request: &NewsRequest) -> News {
        let incarnation = self.config.incarnation;
        let after = Some(request.after).filter(|cursor| cursor.incarnation == incarnation);
        let count = NEWS_LEADERS_MAX.min(NEWS_FAN_OUT_LEADERS_MAX / self.peers.count().max(1));
        let (mut leaders, through) = self.leaders.learned_after(after.map_or(0, |it| it.leaders), count);
        leaders.extend(request.missing.iter().take(NEWS_MISSING_MAX).filter_map(|group| self.leaders.known(*group)));
        leaders.retain(|known| known.group == GroupId::META || !planted(Plant::LeadersNotRelayed));
        let (lag_number, lagging) = self.controllers.lag.first_hand();
        let hears_all =
            self.peers.neighbours().map_or_else(|| self.meta_voters().contains(&self.me()), |it| it.is_voter);
        News {
            through: NewsCursor { incarnation, leaders: through, lagging: lag_number },
            leaders,
            silent: hears_all.then(|| self.peers.testimony(self.now.mono)).flatten(),
            lagging: after.is_none_or(|it| it.lagging != lag_number).then(|| lagging.collect()),
        }
    }

    fn on_news_of(&mut self, from: NodeId, news: News) {
        *self.peers.cursor(from) = news.through;
        self.learn_leaders(&news.leaders);
        self.peers.on_testimony(from, news.silent, self.now.mono);
        if let Some(lagging) = news.lagging {
            self.controllers.lag.on_relayed(from, lagging);
        }
    }

    fn learn_leaders(&mut self, leaders: &[KnownLeader]) {
        // This node knows best what it leads. Others may remember what an earlier process of it led.
        for known in leaders.iter().filter(|known| known.node != self.config.me.node) {
            // Each voter tells the same, so most of it is known.
            if self.leaders.known(known.group).as_ref() != Some(known) && !self.is_deleted(known.group) {
                self.leaders.learn(known.group, known.term, Some(known.node));
            }
        }
    }
}
