//! The node that a package installed as `muster.service` (docs/contribute/design/encodings-and-versions.md).

mod addresses;
mod data;
mod init;
mod join;
mod occupant;
mod restart;
mod settings;
mod unit;

use std::cell::RefCell;
use std::time::Duration;

use anyhow::{Context, ensure};
use base::Millis;
use clap::ArgMatches;
use frontends::render::Format;
use operations::outputs::ClusterStatus;
use rpc::human;
use serde_json::json;

pub(crate) use self::init::init;
pub(crate) use self::join::{as_if_joining, join, takes_join};
use self::settings::Settings;
pub(crate) use self::unit::{FINAL_EXIT_STATUS, is_installed, journal};
use crate::client::Client;
use crate::client::route::Route;
use crate::requests::{GetClusterStatus, Request};
use crate::{remote, terminal};

/// Between two looks at a process that is starting or stopping.
const POLL: Duration = Duration::from_millis(200);
const CALL_DEADLINE: Millis = Millis(10_000);

/// `muster service VERB`.
pub(crate) fn run(args: &ArgMatches) -> anyhow::Result<()> {
    let service = Service::managed(args)?;
    match args.subcommand() {
        Some(("configure", args)) => restart::configure(&service, args),
        Some(("restart", args)) => restart::restart(&service, args),
        Some(("adopt", _)) => restart::adopt(&service),
        Some(("status", _)) => status(&service),
        _ => {
            unit::stop_with_vms()?;
            data::end_vms(&Settings::read()?.config()?.data_dir)?;
            service.tell("stopped", "the node and its VMs are stopped")
        }
    }
}

/// The service's configuration, with the settings on a command line.
pub(crate) fn config(args: &ArgMatches) -> anyhow::Result<node::Config> {
    ensure!(rustix::process::geteuid().is_root(), "only root can check this host's service: run this with sudo");
    Settings::read()?.with_flags(args)?.config()
}

fn status(service: &Service) -> anyhow::Result<()> {
    if let Some(obstacle) = node::obstacle(&Settings::read()?.config()?).filter(|_| service.client().is_err()) {
        return Err(obstacle.into());
    }
    let pid = unit::main_pid()?.context("the node is not running: `sudo muster doctor` says why")?;
    let name = human::one_line(&service.ready()?.answered_by);
    let outdated = unit::is_outdated(pid);
    let release = if outdated {
        "still runs the previous release: see `journalctl -u muster-upgrade`"
    } else {
        "runs the installed release"
    };
    let text = format!("{name} is ready, and {release}");
    terminal::tell(service.format, "ready", json!({ "name": name, "pid": pid, "outdated": outdated }), text)
}

/// Talks to the service's node, and to the user.
struct Service {
    format: Format,
    last_told: RefCell<String>,
}

impl Service {
    fn new(args: &ArgMatches) -> Self {
        Service { format: remote::format(args), last_told: RefCell::default() }
    }

    fn managed(args: &ArgMatches) -> anyhow::Result<Self> {
        ensure!(
            unit::is_installed(),
            "this muster has no service: install the .deb or the tarball on a host with systemd, or run `muster up`"
        );
        ensure!(rustix::process::geteuid().is_root(), "only root can manage the service: run this with sudo");
        ensure!(!args.contains_id("api"), terminal::misuse("this acts on this host only: leave out --api"));
        Ok(Service::new(args))
    }

    /// Reaches the service's own process over its Unix socket, where root needs no login. The configuration file, the
    /// environment and stored logins may all name another node.
    fn client(&self) -> anyhow::Result<Client> {
        let api = unit::main_pid()?.and_then(frontends::socket::api_of).context("the node does not answer yet")?;
        Ok(Client::along(Route::anonymous(&api.to_string())).with_deadline(Some(CALL_DEADLINE)))
    }

    fn call<R: Request>(&self, request: &R) -> anyhow::Result<R::Output> {
        Ok(self.client()?.request(request)?)
    }

    /// The cluster's status, if the node is ready.
    fn ready(&self) -> anyhow::Result<ClusterStatus> {
        let status = self.call(&GetClusterStatus {})?;
        let own = status.nodes.iter().find(|node| node.name == status.answered_by).context("the node is joining")?;
        ensure!(own.is_ready(), "{}", human::one_line(&own.reason));
        Ok(status)
    }

    /// Reports progress, unless it is the same as last time.
    fn tell(&self, event: &str, text: &str) -> anyhow::Result<()> {
        if self.last_told.replace(text.to_owned()) == text {
            return Ok(());
        }
        terminal::tell(self.format, event, json!({ "message": text }), text)
    }
}
