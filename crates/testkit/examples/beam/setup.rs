//! One muster node, and Erlang nodes with default settings that it reaches without a proxy.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use testkit::{Api, Folder, Node, Process, Start, free_port, tcp_is_closed, wait_until};

const PATIENCE: Duration = Duration::from_secs(120);
const FLAGS: &str = "-noshell -setcookie bench -start_epmd false -kernel inet_dist_use_interface {127,0,0,1}";

pub struct Setup {
    pub muster: Node,
    pub erlang: Vec<Process>,
    api: Api,
    epmd_port: u16,
    _epmd: Process,
}

fn name(number: usize) -> String {
    format!("n{number}@127.0.0.1")
}

impl Setup {
    pub fn start(folder: &Folder, nodes: usize, processes: usize) -> anyhow::Result<Self> {
        let (folder, epmd_port) = (folder.path(), free_port()?);
        let otp = |program| {
            let mut command = Command::new(program);
            command.current_dir(folder).env("HOME", folder).env("ERL_EPMD_PORT", epmd_port.to_string());
            command
        };
        std::fs::write(folder.join("bench.erl"), include_str!("bench.erl"))?;
        ensure!(otp("erlc").arg("bench.erl").status().context("no erlc: run scripts/setup --tests")?.success());
        let _epmd = Process::start(otp("epmd").args(["-address", "127.0.0.1"]), "epmd", folder)?;
        wait_until(PATIENCE, "EPMD listens", || {
            (!tcp_is_closed(([127, 0, 0, 1], epmd_port).into())).then_some(()).context("a closed port")
        })?;
        let mut erlang = Vec::new();
        for number in 0..nodes {
            let mut erl = otp("erl");
            erl.args(format!("{FLAGS} -name {} -run bench main {processes}", name(number)).split(' '));
            let node =
                Process::start_with_input(erl.args((0..number).map(name)), Stdio::piped(), &name(number), folder)?;
            wait_until(PATIENCE, "the node is ready", || node.output().find("ready\n").with_context(|| node.output()))?;
            erlang.push(node);
        }
        let mut muster = Node::new("node1", folder)?;
        muster.start(&Start::Up)?;
        muster.wait_ready(PATIENCE)?;
        Ok(Self { api: muster.api(), muster, erlang, epmd_port, _epmd })
    }

    pub fn attach(&self) -> anyhow::Result<()> {
        let input = json!({"name": "bench", "node": [name(0)], "cookie": "bench", "epmd_port": self.epmd_port});
        self.api.post("/v1/beam/clusters", &input)?.ok()?;
        let status = self.get("status")?;
        ensure!(status["nodes"].as_array().map(Vec::len) == Some(self.erlang.len()), "{status}");
        Ok(())
    }

    /// Fails if a node is silent.
    pub fn get(&self, path: &str) -> anyhow::Result<Value> {
        let answer = self.api.get(&format!("/v1/beam/{path}"))?.ok()?;
        ensure!(answer["silent"][0].is_null(), "{}", answer["silent"]);
        Ok(answer)
    }

    /// What a function returns on the first node.
    pub fn number(&self, call: &str) -> anyhow::Result<u64> {
        let answer = self.api.post("/v1/beam/call", &json!({"function": call, "node": name(0)}))?.ok()?;
        Ok(answer["result"].as_str().context("no result")?.parse()?)
    }

    pub fn muster_pid(&self) -> anyhow::Result<u32> {
        self.muster.pid().context("muster has ended")
    }
}
