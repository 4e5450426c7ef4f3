//! Who gets in through the Unix socket.

use testkit::{Node, Shell};

use super::{background, isolated};

/// `as UID GROUPS ARGUMENTS` runs muster as another user, who need not be able to enter its directory.
const USERS: &str = r#"
unset MUSTER_API; export HOME=$PWD XDG_CACHE_HOME=$PWD
as() { uid=$1; groups=$2; shift 2; setpriv --reuid $uid --regid $uid --groups $groups /proc/self/fd/3 "$@" 3< "$MUSTER_BIN"; }
ask() { curl -sS --unix-socket api.sock "$@" http://localhost/v1/whoami; }
"#;
/// Listens under the name of the node's socket, and never answers.
const SQUATTER: &str = r#"exec setpriv --reuid 4009 /usr/bin/python3 -uc '
import signal, socket
s = socket.socket(socket.AF_UNIX); s.bind("\0muster/api/0.0.0.0:7400"); s.listen(); print("ready"); signal.pause()'"#;

#[test]
#[ignore = "needs root"]
fn only_the_hosts_administrators_need_no_login() -> anyhow::Result<()> {
    isolated("socket", |folder| {
        let shell = Shell::new(folder, &Node::new("unused", folder.path())?).with(USERS);
        // The mount exists only in this test's namespace.
        shell.run("chmod 777 .; echo muster:x:4100: > group; chmod 644 group; mount --bind group /etc/group")?;
        let _squatter = background(&shell, "squatter", SQUATTER, "ready")?;
        let addresses = "--api-listen 0.0.0.0:7400 --api-advertise localhost:7400 --api-socket api.sock";
        let up = format!("umask 077; as 4001 4001 up -o json --data-dir {} {addresses}", "long".repeat(40));
        let _node = background(&shell, "node", &up, "\"event\":\"ready\"")?;
        shell.run("as 4002 4002 kv put anyone may; muster access enable")?;

        let container = "unshare --pid --fork \"$MUSTER_BIN\"";
        let with_file = format!("unshare --net {container} --api unix:api.sock");
        for muster in
            ["muster", "muster --api localhost:7400", "as 4001 4001", "as 4002 7,4100", "as 4100 7", &with_file]
        {
            shell.says(&format!("{muster} whoami"), "local")?;
        }
        for muster in ["as 4002 4002", "as 4002 4002 --api unix:api.sock", container] {
            shell.fails(&format!("{muster} whoami"), "requires a login")?;
        }
        shell.fails("MUSTER_TOKEN=muster_0 muster whoami", "token")?;
        shell.says("ask", "local")?;
        for header in ["Forwarded: for=x", "X-Forwarded-For: ::1", "X-Real-IP: ::1", "Via: 1.1 x", "Origin: null"] {
            shell.says(&format!("ask -H '{header}'"), "unauthenticated")?;
        }
        shell.says("curl -sS http://127.0.0.1:7400/v1/whoami", "unauthenticated")
    })
}
