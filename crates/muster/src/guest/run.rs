//! `muster run`. The VM belongs to a lease that this process renews, so it is deleted however this process ends.

use std::net::TcpStream;

use anyhow::{Context, bail};
use base::ErrorCode;
use clap::ArgMatches;
use rpc::human;
use rustix::process::Signal;
use serde::Deserialize;

use super::api::Api;
use super::attach;
use super::events::{Event, Events};
use super::leased::{self, LEASE_TTL_S, LOOK_EVERY, wait_until_running};
use super::private_node::PrivateNode;
use crate::command::API_DEFAULT;
use crate::requests::{AccessWhoami, Flags, LeaseRevoke, VmCreateAttached, VmWaitUntil, spec};
use crate::{image, remote, terminal};

/// How long the deletion of a VM with a writable volume is waited for. Its node gives the guest ten minutes to write.
const WRITE_OUT_S: u64 = 660;

/// The flags of `vm create` that this process acts on too.
#[derive(Deserialize)]
struct RunFlags {
    name: Option<String>,
    image: Option<String>,
    template: Option<String>,
    keep_root: Option<bool>,
    volume: Option<Vec<String>>,
}

pub(super) fn run(args: &ArgMatches) -> anyhow::Result<u8> {
    let no_node = remote::named_api(args).is_none()
        && TcpStream::connect(API_DEFAULT).is_err()
        && !remote::client(args).finds_other_node();
    let private = no_node.then(PrivateNode::start).transpose()?;
    let api = Api::new(&private.as_ref().map_or_else(|| remote::api(args), |node| node.api.clone()), args);
    let mut flags = frontends::cli::fields(spec("vm.create"), args)?;
    image::folder::import_typed(&api.client, flags.get_mut("folder"), remote::format(args))?;
    let RunFlags { name, image, template, keep_root, volume } = RunFlags::deserialize(&flags)?;
    if keep_root == Some(true) {
        terminal::complain("warning: --keep-root keeps nothing, because the VM is deleted at the end; use --volume");
    }
    let name = match name {
        Some(name) => name,
        None => format!("{}run-{}", own_prefix(&api), super::random_id()?),
    };
    let image = match template {
        Some(template) => template,
        None => image::ensure(&api.client, &image.unwrap_or_default(), remote::format(args))?,
    };

    let events = Events::catch()?;
    let lease = leased::hold(&api)?;
    let revoke = || api.once(&LeaseRevoke { lease });
    let create = VmCreateAttached {
        flags,
        name: &name,
        image: &image,
        owner: lease,
        attached: true,
        restart: "never",
        failover: "no",
    };
    api.once(&create).inspect_err(|_| drop(revoke()))?;
    let outcome = attach_when_running(&api, &name, args, &events);
    let has_writable_volume = volume.iter().flatten().any(|volume| !volume.ends_with(":ro"));
    if outcome.is_ok() && has_writable_volume {
        write_out(api, lease, name, &events)?;
        return outcome;
    }
    // Its name, ports and volumes are free when this process ends.
    let gone = VmWaitUntil { name: &name, until: "gone", timeout_s: LEASE_TTL_S };
    if let Err(error) = revoke().and_then(|_| api.once(&gone))
        && error.code != ErrorCode::NotFound
    {
        let delay = if error.code == ErrorCode::FailedPrecondition { "" } else { "the VM will be deleted later: " };
        terminal::complain(&format!("muster: {delay}{error}"));
    }
    outcome
}

/// Returns the exit code of the VM's program, or that for a signal during the boot.
fn attach_when_running(api: &Api, name: &str, args: &ArgMatches, events: &Events) -> anyhow::Result<u8> {
    let waiting_api = api.clone();
    let waiting_name = name.to_owned();
    match events.interruptible(move || wait_until_running(&waiting_api, &waiting_name))? {
        Some(interrupted) => Ok(interrupted),
        None => attach::run(api, name, Flags::new(), args, events),
    }
}

/// Deletes the VM, and waits until its guest has unmounted the volumes. A signal ends only the waiting.
fn write_out(api: Api, lease: u64, name: String, events: &Events) -> anyhow::Result<()> {
    let unfinished = format!(
        "the volumes may not have all data yet; `muster vm wait {} --until gone` waits for that",
        human::one_line(&name)
    );
    let deleting = std::thread::spawn(move || match api.retrying(&LeaseRevoke { lease }) {
        Err(error) if error.code != ErrorCode::NotFound => Err(error),
        _ => api.retrying(&VmWaitUntil { name: &name, until: "gone", timeout_s: WRITE_OUT_S }).map(drop),
    });
    while !deleting.is_finished() {
        if let Some(Event::Signal(Signal::INT | Signal::TERM)) = events.next(LOOK_EVERY) {
            bail!("{unfinished}: interrupted");
        }
    }
    match deleting.join().expect("a call does not panic") {
        // The guest did not power off, so there is nothing left to wait for.
        Err(error) if error.code == ErrorCode::FailedPrecondition => Err(error.into()),
        outcome => outcome.context(unfinished),
    }
}

/// What a generated name has to begin with for the caller's roles to cover it.
fn own_prefix(api: &Api) -> String {
    let roles = api.once(&AccessWhoami {}).map(|caller| caller.roles).unwrap_or_default();
    let grants = roles.iter().filter_map(|role| role.parse::<auth::Grant>().ok());
    let prefixes = grants.filter(|grant| grant.role >= auth::Role::Operator).map(|grant| grant.prefix);
    prefixes.filter(|prefix| metadata::valid_vm_name(&format!("{prefix}run")).is_ok()).min().unwrap_or_default()
}
