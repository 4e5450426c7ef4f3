//! Replication. A follower is a node like the leader, which passes its clients' requests on and counts the responses.

use std::net::TcpStream;

use anyhow::Context;
use rustix::event::{PollFd, PollFlags, poll};

use super::frames::{Inbox, Request, send};

/// The leader waits for a follower that is more requests behind than this.
const LAG_MAX: usize = 32;

struct Follower {
    socket: TcpStream,
    inbox: Inbox,
    unanswered: usize,
}

pub struct Followers(Vec<Follower>);

impl Followers {
    pub fn connect(addresses: impl Iterator<Item = String>) -> anyhow::Result<Followers> {
        let connect = |address| {
            let socket = TcpStream::connect(address)?;
            socket.set_nodelay(true)?;
            Ok(Follower { socket, inbox: Inbox::new(), unanswered: 0 })
        };
        addresses.map(connect).collect::<anyhow::Result<_>>().map(Followers)
    }

    pub fn forward(&mut self, requests: &[Request]) -> anyhow::Result<()> {
        // The follower that is ahead will probably complete the majority, so it comes first.
        self.0.sort_by_key(|follower| follower.unanswered);
        for follower in &mut self.0 {
            send(&follower.socket, requests.iter().map(|request| &*request.frame))?;
            follower.unanswered += requests.len();
        }
        Ok(())
    }

    /// Waits until a majority, which includes this node, has carried out all requests.
    pub fn wait_for_majority(&mut self) -> anyhow::Result<()> {
        while self.behind_by(0) > self.0.len() / 2 || self.behind_by(LAG_MAX) > 0 {
            self.receive()?;
        }
        Ok(())
    }

    fn behind_by(&self, requests: usize) -> usize {
        self.0.iter().filter(|follower| follower.unanswered > requests).count()
    }

    fn receive(&mut self) -> anyhow::Result<()> {
        let mut sockets: Vec<_> = self.0.iter().map(|it| PollFd::new(&it.socket, PollFlags::IN)).collect();
        rustix::io::retry_on_intr(|| poll(&mut sockets, None))?;
        let ready: Vec<bool> = sockets.iter().map(|it| !it.revents().is_empty()).collect();
        for (follower, _) in self.0.iter_mut().zip(ready).filter(|(_, ready)| *ready) {
            follower.unanswered -= follower.inbox.receive(&follower.socket)?.context("a follower has failed")?.len();
        }
        Ok(())
    }
}
