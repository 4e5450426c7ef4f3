//! The guest's name and address. Every guest has a network of its own, so all have the same address.

use std::net::Ipv4Addr;
use std::path::Path;

use guest_protocol::Setup;

use crate::error::{Context, Error};
use crate::setup::replace_file;
use crate::sys;

const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 15);
const NETMASK: Ipv4Addr = Ipv4Addr::new(255, 255, 255, 0);
/// Also the name server.
const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 2);
/// Configurations for Compose name this one. It is routed to the gateway, because a socket here would keep the guest's own programs
/// from listening on port 53.
const DOCKERS_NAME_SERVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
/// As under Docker, any user may listen on any port and ping. The host's side has no IPv6.
const SETTINGS: [(&str, &str); 4] = [
    ("ipv4/conf/eth0/route_localnet", "1"),
    ("ipv4/ip_unprivileged_port_start", "0"),
    ("ipv4/ping_group_range", "0 2147483647"),
    ("ipv6/conf/eth0/disable_ipv6", "1"),
];

pub fn set_names(setup: &Setup) -> Result<(), Error> {
    let hostname = &setup.hostname;
    let aliases = setup.aliases.as_deref().unwrap_or_default();
    let others: String =
        setup.extra_hosts.iter().flatten().map(|(name, address)| format!("{address}\t{name}\n")).collect();
    rustix::system::sethostname(hostname.as_bytes()).cannot("set the host name")?;
    let names = [std::slice::from_ref(hostname), aliases].concat().join(" ");
    write("/etc/hostname", &format!("{hostname}\n"));
    write("/etc/hosts", &format!("127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost\n{ADDRESS}\t{names}\n{others}"));
    Ok(())
}

/// A kept root disk may be full, and only a guest that runs can be cleaned up.
fn write(path: &str, content: &str) {
    if let Err(error) = replace_file(path, content.as_bytes()) {
        say!("cannot write {path}: {error}");
    }
}

pub fn configure(setup: &Setup) -> Result<(), Error> {
    set_names(setup)?;
    write("/etc/resolv.conf", &format!("nameserver {GATEWAY}\n"));
    for (name, value) in SETTINGS {
        let _ = std::fs::write(format!("/proc/sys/net/{name}"), value);
    }
    sys::bring_up("lo", Ipv4Addr::LOCALHOST, Ipv4Addr::new(255, 0, 0, 0)).cannot("configure the loopback interface")?;
    if !Path::new("/sys/class/net/eth0").exists() {
        say!("this VM has no network: its kernel found no virtio network device");
        return Ok(());
    }
    sys::bring_up("eth0", ADDRESS, NETMASK)
        .and_then(|()| sys::add_route(Ipv4Addr::UNSPECIFIED, Ipv4Addr::UNSPECIFIED, GATEWAY))
        .cannot("configure the network")?;
    if let Err(error) = sys::add_route(DOCKERS_NAME_SERVER, Ipv4Addr::BROADCAST, GATEWAY) {
        say!("cannot route {DOCKERS_NAME_SERVER} to the name server: {error}");
    }
    Ok(())
}
