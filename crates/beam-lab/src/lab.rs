//! The life of a lab: set up the network, run a test command or a cluster, clean up.

use std::io;
use std::net::Ipv4Addr;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};
use std::sync::Arc;

use rpc::OpError;
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::cluster::{Cluster, ClusterPlan};
use crate::control::Status;
use crate::control::server::{Control, Endpoint};
use crate::directory::{Private, URL_FILE};
use crate::environment::Environment;
use crate::limits::STOP_GRACE;
use crate::network::{Network, own_addresses};
use crate::process::output::tee;
use crate::process::{Children, StopSignals, exit_code};
use crate::{RunDirectory, cannot};

/// What tests and clusters have in common.
#[derive(Clone, Debug)]
pub struct Settings {
    pub directory: RunDirectory,
    /// 0 is any free port.
    pub epmd_port: u16,
    /// Whether nodes may be named after this host, and not only after 127.0.0.1.
    pub host_names: bool,
    /// Leaves this kernel parameter at OTP's default, instead of turning it off.
    pub prevent_overlapping_partitions: bool,
}

/// It takes over its process, which a [`guard`](crate::guard) must have started, and needs a runtime with one thread.
pub struct Lab {
    shared: Arc<Shared>,
    endpoint: Endpoint,
    signals: StopSignals,
    leftovers: Leftovers,
}

pub(crate) struct Shared {
    pub network: Arc<Network>,
    pub children: Arc<Children>,
    pub environment: Environment,
    pub directory: RunDirectory,
}

/// Dropping it kills all processes, then removes the private files.
struct Leftovers {
    children: Arc<Children>,
    private: Private,
}

impl Drop for Leftovers {
    fn drop(&mut self) {
        self.children.kill_all();
    }
}

impl Lab {
    /// Starts the network.
    ///
    /// # Errors
    /// If the directory or the port is in use.
    pub async fn open(settings: Settings) -> Result<Lab, OpError> {
        let signals = StopSignals::catch().map_err(cannot("catch signals"))?;
        let children = Children::adopt().map_err(cannot("adopt processes"))?;
        let private = settings.directory.lock()?;
        let addresses = if settings.host_names { own_addresses().await } else { vec![Ipv4Addr::LOCALHOST.into()] };
        let network = Network::start(addresses, settings.epmd_port, settings.directory.log("network")?).await;
        let network = network
            .map_err(cannot(format!("answer as EPMD on port {}", settings.epmd_port)))
            .map_err(|error| error.hint("without --epmd-port, any free port is used"))?;
        let endpoint = Endpoint::bind().await?;
        private.write(URL_FILE, &endpoint.url)?;
        let environment = Environment::prepare(&settings, &private, network.epmd_port, &endpoint.url)?;
        let shared =
            Arc::new(Shared { network, children: children.clone(), environment, directory: settings.directory });
        Ok(Lab { shared, endpoint, signals, leftovers: Leftovers { children, private } })
    }

    /// Runs `command` to its end, or until SIGINT or SIGTERM. Gives the exit code.
    ///
    /// # Errors
    /// If it cannot be started.
    pub async fn run_test(mut self, mut command: Command) -> Result<u8, OpError> {
        let lab = self.shared;
        let log = lab.directory.log("output")?;
        let (stdout, copies_stdout) = tee(io::stdout(), &log).map_err(cannot("copy the output"))?;
        let (stderr, copies_stderr) = tee(io::stderr(), &log).map_err(cannot("copy the output"))?;
        command.envs(&lab.environment.variables).stdout(stdout).stderr(stderr);
        if std::env::var_os("ERL_CRASH_DUMP").is_none() {
            command.env("ERL_CRASH_DUMP", lab.directory.0.join("erl_crash.dump"));
        }
        let test = lab.children.spawn(command, Signal::KILL)?;
        // Only now: the command stays in the terminal's foreground, and keeps the user's limits.
        leave_process_group();
        allow_many_connections();
        tokio::spawn(self.endpoint.serve(Arc::new(Control { lab, cluster: None, stop: Notify::new() })));
        let status = tokio::select! {
            status = test.ended() => status,
            signal = self.signals.next() => {
                test.signal(Signal::TERM);
                let _ = timeout(STOP_GRACE, test.ended()).await;
                ExitStatus::from_raw(signal.as_raw())
            }
        };
        drop(self.leftovers);
        tokio::select! {
            _ = tokio::task::spawn_blocking(|| (copies_stdout.join(), copies_stderr.join())) => {}
            _ = self.signals.next() => {}
        }
        Ok(exit_code(status))
    }

    /// Runs a cluster until it is stopped. Calls `on_ready` when all nodes see each other.
    ///
    /// # Errors
    /// If they do not, or `on_ready` fails.
    pub async fn run_cluster(
        mut self,
        plan: ClusterPlan,
        on_ready: impl FnOnce(&Status) -> io::Result<()>,
    ) -> Result<(), OpError> {
        leave_process_group();
        let cluster = Arc::new(Cluster::start(plan, self.shared.clone(), &self.leftovers.private)?);
        let control = Arc::new(Control { lab: self.shared, cluster: Some(cluster.clone()), stop: Notify::new() });
        tokio::spawn(self.endpoint.serve(control.clone()));
        let mut stopped = std::pin::pin!(async {
            tokio::select! {
                _ = self.signals.next() => {}
                () = control.stop.notified() => {}
            }
        });
        tokio::select! {
            connected = cluster.connect() => connected?,
            () = &mut stopped => return Err(OpError::failed_precondition("the cluster was stopped before it was ready")),
        }
        on_ready(&control.status()).map_err(cannot("report that the cluster is ready"))?;
        stopped.await;
        Ok(())
    }
}

/// CI systems and `timeout` kill a whole process group. The lab has to survive that in order to clean up.
fn leave_process_group() {
    let _ = rustix::process::setsid();
}

/// Each pair of nodes takes two descriptors, so the usual 1,024 last for only 30 nodes.
fn allow_many_connections() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}
