//! An EPMD and nodes of the test's own, on loopback.

use std::fmt::Debug;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use base::ErrorCode;
use beam::{Cluster, Config, Cookie, Error, Target};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

/// For what must succeed.
pub const PATIENT: Duration = Duration::from_secs(90);
/// For what must run into its deadline.
pub const BRIEF: Duration = Duration::from_millis(300);

const FLAGS: &str = "-setcookie crumbs -start_epmd false +S 2 +sbwt none +sbwtdcpu none +sbwtdio none -pa . \
                     -kernel inet_dist_use_interface {127,0,0,1} -kernel prevent_overlapping_partitions false \
                     -kernel net_setuptime 90";

/// Polls until `look` succeeds. Its error is what it saw instead.
pub async fn until<T, E: Debug>(mut look: impl AsyncFnMut() -> Result<T, E>) -> T {
    let start = Instant::now();
    loop {
        match look().await {
            Ok(value) => return value,
            Err(seen) => assert!(start.elapsed() < PATIENT, "still seeing {seen:?}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[track_caller]
pub fn fails<T: Debug>(result: Result<T, Error>, code: ErrorCode, text: &str) {
    let error = result.unwrap_err();
    assert!(error.code() == code && error.to_string().contains(text), "{error:?}");
}

pub fn process(name: &str) -> Target {
    Target { node: None, process: name.into() }
}

pub async fn call(cluster: &Cluster, text: &str) -> Result<String, Error> {
    cluster.call(None, text, &[], PATIENT).await.map(|returned| returned.result)
}

fn otp(program: &str) -> Command {
    Command::new(PathBuf::from(std::env::var_os("MUSTER_TEST_OTP").unwrap_or_default()).join(program))
}

struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

pub struct Host {
    pub folder: TempDir,
    pub epmd_port: u16,
    _epmd: Killed,
}

impl Host {
    pub async fn start() -> Self {
        static MODULE: std::sync::LazyLock<Vec<u8>> = std::sync::LazyLock::new(|| {
            let folder = TempDir::new().unwrap();
            std::fs::write(folder.path().join("shop.erl"), include_str!("shop.erl")).unwrap();
            let compiled = Command::new("erlc").arg("shop.erl").current_dir(&folder).status();
            assert!(compiled.expect("Erlang is installed by `scripts/setup --tests`").success());
            std::fs::read(folder.path().join("shop.beam")).unwrap()
        });
        let folder = TempDir::new().unwrap();
        std::fs::write(folder.path().join("shop.beam"), &*MODULE).unwrap();
        // Someone else can take the port before EPMD does.
        let (epmd_port, _epmd) = until(async || {
            let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
            let mut epmd =
                Killed(otp("epmd").args(["-address", "127.0.0.1", "-port", &port.to_string()]).spawn().unwrap());
            let started = until(async || match epmd.0.try_wait().unwrap() {
                Some(status) => Ok(Err(status)),
                None => beam::epmd_names("127.0.0.1", port, BRIEF).await.map(Ok),
            });
            started.await.map(|_| (port, epmd))
        })
        .await;
        Self { folder, epmd_port, _epmd }
    }

    pub fn erlang(&self, name: &str, flags: &str) -> Node {
        let kind = if name.contains('.') { "-name" } else { "-sname" };
        self.node(
            otp("erl").args(format!("-noshell {kind} {name} {FLAGS} {flags} -s shop main").split_whitespace()),
            name,
        )
    }

    pub fn elixir(&self, name: &str, setup: &str) -> Node {
        self.node(
            Command::new("elixir").env("ERL_FLAGS", FLAGS).args(["--name", name, "-e", setup, "-e", ":shop.main()"]),
            name,
        )
    }

    fn node(&self, command: &mut Command, name: &str) -> Node {
        command.current_dir(&self.folder).env("HOME", self.folder.path()).env("LC_ALL", "C.UTF-8");
        command.env("ERL_EPMD_PORT", self.epmd_port.to_string()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = Killed(command.spawn().expect("Erlang and Elixir are installed by `scripts/setup --tests`"));
        let mut node = Node { name: name.into(), output: BufReader::new(child.0.stdout.take().unwrap()), child };
        assert_eq!(node.eval("is_alive()"), "true");
        node
    }

    pub fn config(&self, seed: &Node) -> Config {
        let config = Config::new("muster", vec![seed.name.parse().unwrap()], Cookie::new("crumbs").unwrap());
        Config { epmd_port: self.epmd_port, ..config }
    }

    /// A node `a`, and a cluster that has it as its seed.
    pub fn attached(&self, flags: &str) -> (Node, Cluster) {
        let node = self.erlang("a@127.0.0.1", flags);
        let cluster = Cluster::new(self.config(&node));
        (node, cluster)
    }
}

pub struct Node {
    pub name: String,
    child: Killed,
    output: BufReader<ChildStdout>,
}

impl Node {
    /// Blocks the thread.
    pub fn eval(&mut self, expressions: &str) -> String {
        writeln!(self.child.0.stdin.as_mut().unwrap(), "{expressions}").unwrap();
        for line in (&mut self.output).lines().map(Result::unwrap) {
            match line.strip_prefix("result: ") {
                Some(result) => return result.into(),
                None if line.is_empty() => {}
                None => println!("{}: {line}", self.name),
            }
        }
        panic!("{} ended during {expressions}", self.name)
    }

    pub async fn wait_for(&mut self, expressions: &str, expected: &str) {
        until(async || match self.eval(expressions) {
            seen if seen == expected => Ok(()),
            seen => Err(format!("{expressions} = {seen}")),
        })
        .await;
    }

    pub fn connect(&mut self, other: &Self) {
        assert_eq!(self.eval(&format!("true = net_kernel:connect_node('{}'), global:sync()", other.name)), "ok");
    }

    /// Returns once all its threads have stopped.
    pub fn stop(&self) {
        let pid = Pid::from_child(&self.child.0);
        kill_process(pid, Signal::STOP).unwrap();
        rustix::process::waitpid(Some(pid), rustix::process::WaitOptions::UNTRACED).unwrap();
    }

    pub fn resume(&self) {
        kill_process(Pid::from_child(&self.child.0), Signal::CONT).unwrap();
    }
}
