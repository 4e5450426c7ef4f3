//! Asks systemd for a scope: a unit for processes that exist already, with a cgroup that is theirs to manage.
//!
//! Root asks the system's manager, any other user their own. See org.freedesktop.systemd1(5), `StartTransientUnit`.

use std::process::{Output, Stdio};
use std::time::Duration;

use rustix::process::geteuid;
use tokio::process::Command;

const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// Why systemd gave a VM no scope.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ScopeError {
    #[error("{directory}/bus is missing: run `loginctl enable-linger` for the node's user")]
    NoUserBus { directory: String },
    #[error("cannot ask systemd with busctl: {0}")]
    Busctl(std::io::Error),
    #[error("systemd refused a scope: {stderr}")]
    Refused { stderr: String },
    #[error("systemd did not start {name}: see its journal")]
    NotStarted { name: String },
}

/// Whether systemd manages this process. In another PID namespace it would take our process ids for those of others.
pub(super) fn is_init() -> bool {
    std::path::Path::new("/run/systemd/system").exists()
        && std::fs::read_to_string("/proc/1/comm").is_ok_and(|name| name.trim() == "systemd")
}

/// Has `pid` moved into the new scope `name`, which happens a moment later. When the host shuts down, the scope is
/// stopped after `service`, so that the node can power the guest off.
pub(super) async fn start_scope(name: &str, pid: u32, service: Option<&str>) -> Result<(), ScopeError> {
    let mut command = Command::new("busctl");
    if !geteuid().is_root() {
        let directory = format!("/run/user/{}", geteuid().as_raw());
        if !std::path::Path::new(&directory).join("bus").exists() {
            return Err(ScopeError::NoUserBus { directory });
        }
        command.arg("--user").env("XDG_RUNTIME_DIR", directory).env_remove("DBUS_SESSION_BUS_ADDRESS");
    }
    let pid = pid.to_string();
    let mut properties = vec![
        vec!["PIDs", "au", "1", &pid],
        vec!["Delegate", "b", "true"],
        vec!["CollectMode", "s", "inactive-or-failed"],
    ];
    properties.extend(service.map(|service| vec!["Before", "as", "1", service]));
    command.args(["call", "org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager"]);
    command.args(["StartTransientUnit", "ssa(sv)a(sa(sv))", name, "fail"]);
    command.arg(properties.len().to_string()).args(properties.concat()).arg("0");
    let output = run(&mut command).await.map_err(ScopeError::Busctl)?;
    if output.status.success() {
        return Ok(());
    }
    Err(ScopeError::Refused { stderr: String::from_utf8_lossy(&output.stderr).trim().to_owned() })
}

/// Whether the host is powering off or rebooting.
pub(crate) async fn is_shutting_down() -> bool {
    is_init()
        && run(Command::new("systemctl").arg("is-system-running"))
            .await
            .is_ok_and(|output| output.stdout.trim_ascii() == b"stopping")
}

async fn run(command: &mut Command) -> std::io::Result<Output> {
    tokio::time::timeout(ANSWER_WITHIN, command.stdin(Stdio::null()).kill_on_drop(true).output()).await?
}
