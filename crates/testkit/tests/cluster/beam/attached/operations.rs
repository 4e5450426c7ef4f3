//! Seeing and operating, by the command line.

use anyhow::{Context, ensure};
use serde_json::json;
use testkit::{Cluster, Folder, Node};

use super::{attach, comes_to_say, contains, items, json, refuses, says, start_shop, start_trace};
use crate::support::PATIENCE;

#[test]
#[ignore = "part of the long suite"]
fn every_operation_works_on_three_erlang_and_two_elixir_nodes() {
    Folder::scenario("beam-operations", |folder| {
        let nodes = start_shop(folder, &["--size", "5", "--elixir", "2"])?;
        let cluster = Cluster::start(folder, 2)?;
        // Everything is asked of the node that does not hold the connections.
        let (holder, node) = (&cluster.nodes[0], &cluster.nodes[1]);
        refuses(node, "beam status", "attach one with")?;
        says(holder, &attach("shop", &nodes), &["found 5 nodes", "e@127.0.0.1"])?;
        comes_to_say(node, "beam list", &["shop", "5/5"])?;
        let status = comes_to_say(node, "beam status shop", &["shop: 5 nodes, no problems"])?;
        ensure!(status.matches("Elixir 1.").count() == 2 && status.matches("  all").count() == 5, "{status}");

        let mut trace = start_trace(node, "trace", "--returns --count 10", 5)?;
        for (name, atom) in [("a", "milk"), ("b", "milk"), ("c", "milk"), ("d", ":milk"), ("e", ":milk")] {
            operate(node, name, atom).with_context(|| format!("on node {name}"))?;
        }
        let traced = trace.wait(PATIENCE)?;
        let counts =
            ["shop:price(7)", "returned 21", "count was reached"].map(|part| traced.text().matches(part).count());
        ensure!(traced.status.success() && counts == [5; 3], "{}", traced.text());
        says(node, "beam trace shop --node a --duration-s 1", &["the time is up"])?;
        says(node, "beam call Agent.start Map :new [[tea:\t2]] [name:\tShop.Stock] --node d", &["{:ok, #PID<"])?;
        says(node, "beam inspect Shop.Stock --state", &["on d@127.0.0.1", "%{tea: 2}"])?;

        // A client that repeats a call, even through another node, sends one message.
        for node in [node, holder] {
            let message = json!({ "process": "cart", "node": "a", "message": "tea" });
            node.api().with_key("once").post("/v1/beam/send", &message)?.ok()?;
        }
        says(node, "beam call gen_server:call cart items --node a", &["[tea]"])?;
        refuse_bad_input(node)?;

        says(node, "beam detach shop", &["muster.beam.shop"])?;
        refuses(holder, "beam top shop", "no Erlang cluster is attached as")?;
        let changes = ["attach", "kill", "restart", "suspend", "resume", "send", "call", "trace", "state", "detach"];
        let changes = changes.map(|verb| format!("beam.{verb}"));
        let audit = comes_to_say(node, "audit --tail 1000 -o json", &changes.each_ref().map(String::as_str))?;
        contains(&audit, &["cluster=shop", "node=e@127.0.0.1", "process=cart", "function=shop:price\""])?;
        ensure!(!audit.contains("milk") && !audit.contains("beam.top"), "{audit}");
        testkit::wait_until(PATIENCE, "muster has disconnected", || {
            contains(&nodes.eval("a", "nodes(hidden)")?, &["['eval@127.0.0.1']"])
        })
    });
}

/// Every operation on the process `cart` of one node.
fn operate(node: &Node, name: &str, atom: &str) -> anyhow::Result<()> {
    let line = |command: &str| format!("beam {command} --node {name}");
    let pid = says(node, &line("call erlang:whereis cart"), &["<0."])?;
    let cart = format!("cart {pid} on {name}@127.0.0.1");
    says(node, &line("tree --app shop"), &[&format!("shop on {name}@"), "shop_sup <0.", &format!("└─ cart {pid}")])?;
    says(node, &line("suspend cart"), &[&format!("suspended {cart}")])?;
    says(node, &line(&format!("send cart {atom}")), &[&format!("sent to {cart}")])?;
    let top = json(node, &line("top -c shop --by queue"))?;
    ensure!(items(&top["processes"]).iter().any(|it| it["name"] == "cart" && it["queue"] == 1), "{top}");
    says(node, &line("resume cart"), &[&format!("resumed {cart}")])?;
    let inspected = says(node, &line(&format!("inspect {pid}")), &[&cart, "Links:", "shop_sup", "Stack:"])?;
    ensure!(!inspected.contains("milk"), "{inspected}");
    says(node, &line("inspect cart --state"), &[&format!("State:\n  [{atom}]")])?;
    says(node, &line("call shop:price(7)"), &["21"])?;

    let restarted = says(node, &line("restart shop_sup cart"), &[])?;
    let new = says(node, &line("call erlang:whereis cart"), &["<0."])?;
    ensure!(new != pid && restarted.ends_with(&format!("was {pid}, is now {new}")), "{restarted}");
    says(node, &line("kill cart"), &[&format!("killed cart {new}")])?;
    says(node, &line(&format!("call erlang:is_process_alive {new}")), &["false"]).map(drop)
}

fn refuse_bad_input(node: &Node) -> anyhow::Result<()> {
    for (line, reason) in [
        ("beam status shpo", "attached clusters: shop"),
        ("beam status --at 25:61", "not a time"),
        ("beam status --at 2999-01-01T00:00", "in the future"),
        ("beam top -n 0", "--limit"),
        ("beam top --window-ms 1s", "requires --by reductions"),
        ("beam top --node z", "the nodes are a@127.0.0.1"),
        ("beam kill cart", "which node"),
        ("beam inspect nobody", "no process"),
        ("beam call shop:price many --node a", "badarith"),
        ("beam call timer:sleep infinity --node a --deadline 500ms", "error: "),
        ("beam trace no_such_module", "no module"),
        ("beam trace shop --duration-s 1h", "--duration-s"),
        ("beam detach shpo", "attached clusters: shop"),
        ("topic delete muster.beam.shop", "detach"),
        ("topic produce muster.beam.shop forged", "only muster"),
    ] {
        refuses(node, line, reason)?;
    }
    Ok(())
}

#[test]
fn processes_spawned_on_each_node_are_found() {
    Folder::scenario("beam-found", |folder| {
        let (nodes, cluster) = (start_shop(folder, &["--size", "3"])?, Cluster::start(folder, 1)?);
        let node = &cluster.nodes[0];
        says(node, &attach("shop", &nodes), &[])?;
        let mut spawned = Vec::new();
        for (name, queue) in [("b", 3_000), ("c", 2_000), ("a", 1_000)] {
            let pid = nodes.eval(name, &format!("pid_to_list(shop:hoard({queue}))"))?.replace('"', "");
            let title = format!("{pid} on {name}@127.0.0.1");
            says(node, &format!("beam inspect {name}@127.0.0.1/{pid}"), &[&title, "hoard"])?;
            says(node, "beam status", &[&format!("{title} has {queue} messages")])?;
            spawned.push(json!([format!("{name}@127.0.0.1"), pid, queue]));
        }
        for by in ["queue", "memory", "reductions"] {
            let top = json(node, &format!("beam top --by {by} -n 3"))?;
            let found: Vec<_> =
                items(&top["processes"]).iter().map(|it| json!([it["node"], it["pid"], it["queue"]])).collect();
            ensure!(spawned.iter().all(|it| found.contains(it)) && (by != "queue" || found == spawned), "{by}: {top}");
        }
        Ok(())
    });
}
