//! `muster run`. The VM belongs to a lease that this process renews, so it is deleted however this process ends.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use base::ErrorCode;
use clap::ArgMatches;
use operations::Ports;
use rpc::Registry;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::api::Api;
use super::attach;
use super::events::{Event, Events};
use super::private_node::PrivateNode;
use crate::command::API_DEFAULT;
use crate::{image, remote, terminal};

const LEASE_TTL_S: u64 = 20;
/// How long the deletion of a VM with a writable volume is waited for. Its node gives the guest ten minutes to write.
const WRITE_OUT_S: u64 = 660;
const RENEW_EVERY: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(25);
/// How long a VM may wait for a node.
const PENDING_MAX: Duration = Duration::from_secs(10);
const SLOW_START: Duration = Duration::from_secs(5);

pub(super) fn run(registry: &Registry<Ports>, args: &ArgMatches) -> anyhow::Result<u8> {
    let no_node = remote::named_api(args).is_none() && TcpStream::connect(API_DEFAULT).is_err();
    let private = no_node.then(PrivateNode::start).transpose()?;
    let api = Api::new(registry, &private.as_ref().map_or_else(|| remote::api(args), |node| node.api.clone()), args);
    let mut create = api.input("vm.create", args)?;
    if create["keep_root"] == true {
        crate::terminal::complain(
            "warning: --keep-root keeps nothing, because the VM is deleted at the end; use --volume",
        );
    }
    if create["name"].is_null() {
        create["name"] = json!(format!("{}run-{}", own_prefix(&api), super::random_id()?));
    }
    let typed = create["image"].as_str().unwrap_or_default();
    create["image"] = json!(image::ensure(&api.client, registry, typed, remote::format(args))?);

    let events = Events::catch()?;
    let lease = api.once("lease.grant", &json!({ "ttl_s": LEASE_TTL_S }))?["lease"].clone();
    keep(api.clone(), &lease);
    for (field, value) in
        [("owner", lease.clone()), ("attached", json!(true)), ("restart", json!("never")), ("failover", json!("no"))]
    {
        create[field] = value;
    }
    let revoke = || api.once("lease.revoke", &json!({ "lease": lease }));
    api.once("vm.create", &create).inspect_err(|_| drop(revoke()))?;
    let vm = json!({ "name": create["name"] });
    let (asker, booting) = (api.clone(), vm.clone());
    let outcome = events
        .interruptible(move || wait_until_running(&asker, &booting))
        .and_then(|interrupted| interrupted.map_or_else(|| attach::run(&api, vm, args, &events), Ok));
    let mut volumes = create["volume"].as_array().into_iter().flatten().filter_map(Value::as_str);
    if outcome.is_ok() && volumes.any(|volume| !volume.ends_with(":ro")) {
        write_out(api, lease, &create["name"], &events)?;
        return outcome;
    }
    // Its name, ports and volumes are free when this process ends.
    let gone = json!({ "name": create["name"], "until": "gone", "timeout_s": LEASE_TTL_S });
    if let Err(error) = revoke().and_then(|_| api.once("vm.wait", &gone))
        && error.code != ErrorCode::NotFound
    {
        let delay = if error.code == ErrorCode::FailedPrecondition { "" } else { "the VM will be deleted later: " };
        terminal::complain(&format!("muster: {delay}{error}"));
    }
    outcome
}

/// Deletes the VM, and waits until its guest has unmounted the volumes. A signal ends only the waiting.
fn write_out(api: Api, lease: Value, name: &Value, events: &Events) -> anyhow::Result<()> {
    let gone = json!({ "name": name, "until": "gone", "timeout_s": WRITE_OUT_S });
    let deleting = std::thread::spawn(move || match api.retrying("lease.revoke", &json!({ "lease": lease })) {
        Err(error) if error.code != ErrorCode::NotFound => Err(error),
        _ => api.retrying("vm.wait", &gone).map(drop),
    });
    let name = rpc::human::text(name);
    let unfinished =
        format!("the volumes may not have all data yet; `muster vm wait {name} --until gone` waits for that");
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

fn keep(api: Api, lease: &Value) {
    let input = json!({ "lease": lease, "once": true });
    std::thread::spawn(move || {
        while !api.once("lease.keep", &input).is_err_and(|error| error.code == ErrorCode::NotFound) {
            std::thread::sleep(RENEW_EVERY);
        }
    });
}

fn wait_until_running(api: &Api, vm: &Value) -> anyhow::Result<()> {
    let began = Instant::now();
    // A VM that one node cannot start waits for another.
    let mut placed = began;
    let mut may_tell = std::io::IsTerminal::is_terminal(&std::io::stderr());
    loop {
        let state = api.retrying("vm.inspect", vm)?;
        match state["phase"].as_str().unwrap_or_default() {
            "Running" => return Ok(()),
            "Starting" if began.elapsed() > SLOW_START && std::mem::take(&mut may_tell) => {
                terminal::complain("muster: the node is fetching the guest's kernel or image");
            }
            "Starting" | "Booting" => placed = Instant::now(),
            "Pending" if placed.elapsed() < PENDING_MAX => {}
            phase => bail!("the VM did not start ({phase}): {}", rpc::human::text(&state["reason"])),
        }
        std::thread::sleep(LOOK_EVERY);
    }
}

/// What a generated name has to begin with for the caller's roles to cover it.
fn own_prefix(api: &Api) -> String {
    let caller = api.once("access.whoami", &json!({})).unwrap_or_default();
    let roles = caller["roles"].as_array().into_iter().flatten();
    let grants = roles.filter_map(|role| role.as_str()?.parse::<auth::Grant>().ok());
    let prefixes = grants.filter(|grant| grant.role >= auth::Role::Operator).map(|grant| grant.prefix);
    prefixes.filter(|prefix| metadata::valid_vm_name(&format!("{prefix}run")).is_ok()).min().unwrap_or_default()
}
