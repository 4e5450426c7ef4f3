//! Debian's Squid as the only way to some servers.

use anyhow::ensure;

use crate::{Process, Shell, in_own_network};

/// Squid gives up root, and could not read the test's folder. It gets `/run` and `/dev/shm` of its own instead.
const START: &str = r#"exec unshare --mount sh -ec '
mount -t tmpfs tmpfs /run; cd /run; mount -t tmpfs tmpfs /dev/shm
echo "$SERVERS" >hosts
cat >squid.conf <<END
http_port $LISTEN
hosts_file /run/hosts
dns_nameservers 127.0.0.1
pid_filename none
access_log none
cache_log /dev/null
cache deny all
pinger_enable off
auth_param basic program /usr/lib/squid/basic_fake_auth
acl known proxy_auth ann
acl ours dstdomain .test
http_access deny !known
http_access allow ours
http_access deny all
END
exec /usr/sbin/squid -N -d 1 -f squid.conf'"#;

/// Listens on `listen`, admits the user `ann` with any password, and connects only to names below `.test`. `servers` is a line
/// of a hosts file that only it has.
///
/// # Errors
/// Outside a network of its own, or if it does not start. It needs root.
pub fn serve(shell: &Shell, listen: &str, servers: &str) -> anyhow::Result<Process> {
    ensure!(in_own_network(), "this needs a network of its own");
    let squid = shell.start("squid", &format!("export LISTEN={listen} SERVERS='{servers}'; {START}"))?;
    shell.soon_says(&format!("curl -si --noproxy '' -x {listen} http://a.test"), " 407 ")?;
    Ok(squid)
}
