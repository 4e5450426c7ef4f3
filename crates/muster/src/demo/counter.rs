//! The shop counts its visitors on a replicated volume, loses that host, and goes on counting.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use base::ErrorCode;
use serde_json::json;

use super::{Demo, LOOK_INTERVAL, told};
use crate::client::{Timeouts, fetch};
use crate::requests::{AppDeploy, VolumeCreateReplicated};

const APP: &str = "shop-counter";
const VOLUME: &str = "shop-visitors";
const REPLICAS: usize = 3;
/// The CGI program. It answers once the visit is on the volume.
pub(super) const COUNT_VISIT: &str = r#"#!/bin/sh -e
echo >>/data/visits
sync
printf 'Content-Type: text/plain\r\n\r\n%s %s' "$(wc -l </data/visits)" "$MUSTER_NODE"
"#;
const VISITS: usize = 3;
const ANSWER_WITHIN: Option<Duration> = Some(Duration::from_secs(10));
const BACK_WITHIN: Duration = Duration::from_secs(180);

impl Demo {
    /// Returns the counter's address, unless the cluster is too small to lose a node.
    pub(super) fn deploy_counter(&self, image: &str) -> anyhow::Result<Option<SocketAddr>> {
        if self.plan.layout.nodes.len() < REPLICAS {
            return Ok(None);
        }
        if let Err(error) = self.call(&VolumeCreateReplicated { name: VOLUME, size: "64M", replicas: REPLICAS })
            && error.code != ErrorCode::AlreadyExists
        {
            return Err(told(error));
        }
        let address = crate::dev::free_tcp_address(Ipv4Addr::LOCALHOST.into())?;
        self.call(&AppDeploy {
            name: APP,
            image,
            replicas: 1,
            memory_mib: 128,
            command: super::shop::SERVER,
            env: &[],
            role: &[],
            publish: &[format!("{address}:80")],
            volume: &[format!("{VOLUME}:/data")],
        })
        .map_err(told)?;
        let text = format!("app {APP} counts visitors on volume {VOLUME}, which has {REPLICAS} replicas");
        self.told.step("volume", json!({ "app": APP, "volume": VOLUME }), &text)?;
        Ok(Some(address))
    }

    pub(super) fn show_counter(&mut self, address: SocketAddr) -> anyhow::Result<()> {
        (1..VISITS).try_for_each(|_| self.visit(address).map(drop))?;
        let (before, host) = self.visit(address)?;
        let place = self
            .plan
            .layout
            .nodes
            .iter()
            .find(|place| place.name == host)
            .context("the counter is on an unknown node")?;
        let text = format!("killing {host}; the counter starts on another node once its lease has run out");
        self.told.step("killing", json!({ "node": host }), &text)?;
        self.cluster.kill(&host);
        let (after, _) = self.visit(address)?;
        ensure!(after > before, "the volume has lost visitors: it had {before}, and the next is number {after}");
        ensure!(self.cluster.restart(&self.plan, place)?, "interrupted");
        Ok(())
    }

    /// Tries until the counter answers. Returns the count and the counter's node.
    fn visit(&self, address: SocketAddr) -> anyhow::Result<(u64, String)> {
        let began = Instant::now();
        let (count, node) = loop {
            match ask(address) {
                Err(_) if began.elapsed() < BACK_WITHIN => {
                    ensure!(!self.plan.signals.came_within(LOOK_INTERVAL), "interrupted")
                }
                answer => break answer.with_context(|| format!("app {APP} does not answer"))?,
            }
        };
        self.told.step(
            "visitor",
            json!({ "count": count, "node": node }),
            &format!("visitor {count} is counted on {node}"),
        )?;
        Ok((count, node))
    }
}

fn ask(address: SocketAddr) -> anyhow::Result<(u64, String)> {
    let page = fetch(
        &format!("http://{address}/cgi-bin/visit"),
        None,
        Timeouts { response: ANSWER_WITHIN, body: ANSWER_WITHIN },
    )?;
    let parsed = page.text.split_once(' ').and_then(|(count, node)| Some((count.parse().ok()?, node.to_owned())));
    parsed.with_context(|| format!("{}: {}", page.status, rpc::human::one_line(&page.text)))
}
