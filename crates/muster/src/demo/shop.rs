//! The second half of the demo: a web app writes orders to a topic, while it is updated and a node is killed.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use base::ErrorCode;
use operations::outputs::ReplicaView;
use serde_json::json;

use super::orders::{self, Order};
use super::{Demo, LOOK_INTERVAL, in_background, told};
use crate::requests::{AppDeploy, AppProgress, TopicConsume, TopicCreate};

pub(super) const APP: &str = "shop";
const TOPIC: &str = "shop-orders";
const ROLE: &str = "operator:shop-";
pub(super) const SERVER: &[&str] = &["httpd", "-f", "-h", "/srv"];
/// Required of every host for VMs, and static there.
const BUSYBOX: &str = "/bin/busybox";
/// The CGI program. It has no password: its VM's role lets it write. A write fails if the partition's leader changes meanwhile,
/// and the key makes it safe to repeat.
const TAKE_ORDER: &str = r#"#!/bin/sh
id=${QUERY_STRING//[!0-9-]/}
order='{\"id\": \"'$id'\", \"version\": '$VERSION', \"node\": \"'$MUSTER_NODE'\"}'
key=$HOSTNAME-$$-$id
store() {
    why=$(wget -qO /dev/null --header Content-Type:application/json --header "Idempotency-Key:$key" \
        --header Muster-Deadline-Ms:12000 --post-data "{\"key\": \"$id\", \"value\": \"$order\"}" \
        "$MUSTER_API/v1/topics/$TOPIC/records" 2>&1)
}
store || store || store || { printf 'Status: 503 Not stored\r\n\r\n%s\n' "$why"; exit; }
printf 'Content-Type: text/plain\r\n\r\n%s\n' "order $id taken by version $VERSION on $MUSTER_NODE"
"#;
/// Each part of the demo ends after so many further confirmations.
const CONFIRMATIONS: usize = 5;
/// After this time in a part, a failed order ends the demo. A slow one does not.
const FAILURES_TOLERATED_FOR: Duration = Duration::from_secs(60);
/// The reasons of so many failed orders are shown for each part.
const FAILURES_SHOWN: usize = 3;

impl Demo {
    /// Returns the address of the app.
    pub(super) fn show_shop(&mut self) -> anyhow::Result<SocketAddr> {
        let image = self.import_image().context("cannot import busybox as an image")?;
        self.told.step("image", json!({ "image": image }), &format!("image {image} is imported"))?;
        if let Err(error) = self.call(&TopicCreate { name: TOPIC })
            && error.code != ErrorCode::AlreadyExists
        {
            return Err(told(error));
        }
        let address = crate::dev::free_tcp_address(Ipv4Addr::LOCALHOST.into())?;
        self.deploy(&image, address, 1)?;

        let is_enough = Arc::new(AtomicBool::new(false));
        let orders = orders::place(address, is_enough.clone())?;
        let hosts = self.deploy(&image, address, 2)?;
        let mut confirmed = self.count(&orders, address, "during the update")?;
        // The demo itself talks to the first node. A cluster of fewer than three cannot lose one.
        let nodes = &self.plan.layout.nodes;
        if let Some(place) = nodes.iter().skip(1).find(|place| nodes.len() >= 3 && hosts.contains(&place.name)) {
            let text = format!("killing {}; if it has the app's port, another node takes that over", place.name);
            self.told.step("killing", json!({ "node": place.name }), &text)?;
            self.cluster.kill(&place.name);
            confirmed.extend(self.count(&orders, address, &format!("after kill -9 of {}", place.name))?);
            ensure!(self.cluster.restart(&self.plan, place)?, "interrupted");
            confirmed.extend(self.count(&orders, address, &format!("until {} is back", place.name))?);
        }
        is_enough.store(true, Ordering::Relaxed);
        // The query would count the order that is still under way.
        while let Some(order) = self.receive(&orders)? {
            match &order.outcome {
                Ok(_) => _ = confirmed.insert(order.id),
                Err(reason) => self.tell_failure(&order.id, reason)?,
            }
        }
        self.check_topic(&confirmed)?;
        if let Some(counter) = self.deploy_counter(&image)? {
            self.show_counter(counter)?;
        }
        Ok(address)
    }

    fn import_image(&self) -> anyhow::Result<String> {
        let root = self.plan.dir.join("busybox");
        let bin = root.join("bin");
        fs::create_dir_all(&bin)?;
        fs::copy(BUSYBOX, bin.join("busybox"))?;
        for link in ["cat", "httpd", "ls", "ps", "sh", "sync", "wc", "wget"].map(|applet| bin.join(applet)) {
            if !link.exists() {
                symlink("busybox", link)?;
            }
        }
        let scripts = root.join("srv/cgi-bin");
        fs::create_dir_all(&scripts)?;
        fs::write(root.join("srv/index.html"), "<a href=\"cgi-bin/order?1\">Order</a>\n")?;
        for (name, script) in [("order", TAKE_ORDER), ("visit", super::counter::COUNT_VISIT)] {
            fs::write(scripts.join(name), script)?;
            fs::set_permissions(scripts.join(name), Permissions::from_mode(0o755))?;
        }
        crate::image::ensure(&self.cluster.client, &root.to_string_lossy(), self.told.format).map_err(told)
    }

    /// Shows the roll-out, and returns the nodes of the replicas.
    fn deploy(&self, image: &str, address: SocketAddr, version: u32) -> anyhow::Result<Vec<String>> {
        self.call(&AppDeploy {
            name: APP,
            image,
            replicas: 2,
            memory_mib: 128,
            command: SERVER,
            env: &[format!("VERSION={version}"), format!("TOPIC={TOPIC}")],
            role: &[ROLE],
            publish: &[format!("{address}:80")],
            volume: &[],
        })
        .map_err(told)?;
        let text = format!("deploying version {version} of app {APP}: 2 replicas with the role {ROLE}");
        self.told.step("deploy", json!({ "app": APP, "version": version }), &text)?;
        let steps =
            in_background("app.wait", self.cluster.client.request_stream(&AppProgress { name: APP }).map_err(told)?)?;
        let mut replicas = Vec::new();
        while let Some(step) = self.receive(&steps)? {
            let step = step.map_err(told)?;
            let Some(app) = step.app else { continue };
            let is_news =
                |vm: &&ReplicaView| vm.state == if vm.revision == app.revision { "ready" } else { "stopping" };
            for vm in step.changed.iter().filter(is_news) {
                let text = format!("replica {} of revision {} is {}", vm.name, vm.revision, vm.state);
                self.told.step("replica", json!({ "replica": vm }), &text)?;
            }
            replicas = app.vms;
        }
        Ok(replicas.into_iter().filter_map(|vm| vm.node).collect())
    }

    /// Reports on the orders since the last report, and returns the ids of the confirmed ones.
    fn count(&self, orders: &Receiver<Order>, address: SocketAddr, when: &str) -> anyhow::Result<BTreeSet<String>> {
        let mut seen: Vec<_> = orders.try_iter().collect();
        let mut pages = Vec::new();
        let began = Instant::now();
        while pages.len() < CONFIRMATIONS {
            let order = self.receive(orders)?.context("the orders have ended")?;
            if let Err(failure) = &order.outcome
                && began.elapsed() > FAILURES_TOLERATED_FOR
            {
                bail!("http://{address} takes too few orders {when}; the last failed {failure}");
            }
            pages.extend(order.outcome.clone());
            seen.push(order);
        }
        let requests = seen.len();
        let failures = seen.iter().filter_map(|order| Some((&order.id, order.outcome.as_ref().err()?)));
        for (id, reason) in failures.take(FAILURES_SHOWN) {
            self.tell_failure(id, reason)?;
        }
        let confirmed: BTreeSet<_> = seen.into_iter().filter(|it| it.outcome.is_ok()).map(|it| it.id).collect();
        let failed = requests - confirmed.len();
        let page = pages.pop().unwrap_or_default();
        let fields = json!({ "address": address, "page": page, "requests": requests, "failed": failed });
        self.told.step("page", fields, &format!("{when}: {failed} of {requests} requests failed; {page}"))?;
        Ok(confirmed)
    }

    fn tell_failure(&self, id: &str, reason: &str) -> anyhow::Result<()> {
        self.told.step("failure", json!({ "order": id, "reason": reason }), &format!("order {id} failed {reason}"))
    }

    fn check_topic(&self, confirmed: &BTreeSet<String>) -> anyhow::Result<()> {
        let mut stored = BTreeSet::new();
        for record in self.cluster.client.request_stream(&TopicConsume { name: TOPIC }).map_err(told)? {
            stored.extend(record.map_err(told)?.key);
        }
        let lost: Vec<_> = confirmed.difference(&stored).collect();
        ensure!(lost.is_empty(), "the topic {TOPIC} lacks the confirmed orders {lost:?}");
        let text = format!("all {} confirmed orders are in the topic {TOPIC}", confirmed.len());
        self.told.step(
            "records",
            json!({ "topic": TOPIC, "confirmed": confirmed.len(), "records": stored.len() }),
            &text,
        )
    }

    /// The next item. Fails at Ctrl-C.
    pub(super) fn receive<T>(&self, items: &Receiver<T>) -> anyhow::Result<Option<T>> {
        loop {
            ensure!(!self.plan.signals.came_within(Duration::ZERO), "interrupted");
            match items.recv_timeout(LOOK_INTERVAL) {
                Err(RecvTimeoutError::Timeout) => {}
                item => return Ok(item.ok()),
            }
        }
    }
}
