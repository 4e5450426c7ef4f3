//! The second half of the demo: a web server answers while its node's daemon is killed and started again.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::symlink;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use base::ErrorCode;
use operations::outputs::VmDetails;
use serde_json::json;

use super::{Demo, LOOK_INTERVAL, told};
use crate::client::{Timeouts, fetch};
use crate::requests::{VmCreateService, VmInspect, VolumeCreate};

pub(super) const VM: &str = "web";
const VOLUME: &str = "site";
/// Required of every host for VMs, and static there.
const BUSYBOX: &str = "/bin/busybox";
/// The page names the boot, so that a restart of the guest would show.
const PROGRAM: &str = "echo \"hello from a volume, boot $(cut -c1-8 /proc/sys/kernel/random/boot_id)\" >/srv/index.html; \
                       exec httpd -f -h /srv";
const PAGE_WAIT: Duration = Duration::from_secs(60);

impl Demo {
    /// Returns the address of the server.
    pub(super) fn show_web_server(&mut self) -> anyhow::Result<SocketAddr> {
        let place = self.plan.layout.nodes.last().context("a cluster has at least one node")?.clone();
        let node = &place.name;
        let address = self.create_web_server(node)?;
        self.wait_for_vm(VM)?;
        let page = self.first_page(address)?;
        let progress = self.told;
        let answers = |when: &str| {
            let now = get(address).with_context(|| format!("the web server does not answer {when}"))?;
            ensure!(now == page, "the web server was restarted: its page was {page:?} and is {now:?}");
            let text = format!("http://{address} answers {when}: {page}");
            progress.step("page", json!({ "address": address, "page": page }), &text)
        };
        answers(&format!("from {node}"))?;
        self.cluster.kill(node);
        answers(&format!("after kill -9 of {node}"))?;
        ensure!(self.cluster.restart(&self.plan, &place)?, "interrupted");
        answers(&format!("after {node} is back"))?;
        Ok(address)
    }

    fn create_web_server(&self, node: &str) -> anyhow::Result<SocketAddr> {
        let image = self.import_busybox().context("cannot import busybox as an image")?;
        self.told.step("image", json!({ "image": image }), &format!("image {image} is imported"))?;
        if let Err(error) = self.call(&VolumeCreate { name: VOLUME, size: "64M", node })
            && error.code != ErrorCode::AlreadyExists
        {
            return Err(told(error));
        }
        // In a data directory that was used before, the VM and its port exist.
        if let Ok(vm) = self.call(&VmInspect { name: VM }) {
            return published_address(&vm).with_context(|| format!("there is another VM called {VM}"));
        }
        let address = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?;
        self.call(&VmCreateService {
            name: VM,
            image: &image,
            command: &["sh", "-c", PROGRAM],
            volume: &[format!("{VOLUME}:/srv")],
            publish: &[format!("{address}:80")],
            egress: &["none"],
        })
        .map_err(told)?;
        Ok(address)
    }

    fn import_busybox(&self) -> anyhow::Result<String> {
        let root = self.plan.dir.join("busybox");
        let bin = root.join("bin");
        fs::create_dir_all(&bin)?;
        fs::copy(BUSYBOX, bin.join("busybox"))?;
        for link in ["cat", "cut", "httpd", "ls", "ps", "sh"].map(|applet| bin.join(applet)) {
            if !link.exists() {
                symlink("busybox", link)?;
            }
        }
        crate::image::ensure(&self.cluster.client, &root.to_string_lossy(), self.told.format).map_err(told)
    }

    fn first_page(&self, address: SocketAddr) -> anyhow::Result<String> {
        let began = Instant::now();
        loop {
            match get(address) {
                Ok(page) => return Ok(page),
                Err(error) if began.elapsed() > PAGE_WAIT => bail!("http://{address} does not answer: {error}"),
                Err(_) => ensure!(!self.plan.signals.came_within(LOOK_INTERVAL), "interrupted"),
            }
        }
    }
}

fn published_address(vm: &VmDetails) -> Option<SocketAddr> {
    vm.settings.as_ref()?.publish.first()?.strip_suffix(":80")?.parse().ok()
}

fn get(address: SocketAddr) -> anyhow::Result<String> {
    let limit = Some(PAGE_WAIT / 8);
    let page = fetch(&format!("http://{address}/"), None, Timeouts { response: limit, body: limit })?;
    ensure!(page.status.is_success(), "http status: {}", page.status.as_u16());
    Ok(rpc::human::one_line(page.text.trim()))
}
