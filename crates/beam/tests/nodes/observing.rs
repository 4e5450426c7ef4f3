//! Samples and their events, top, tree and inspect.

use base::ErrorCode::{InvalidArgument, NotFound};
use beam::{Cluster, Event, ProblemKind, SortBy, Status, Target, TopOptions, Tracker, TreeOptions};

use crate::harness::{BRIEF, Host, PATIENT, fails, process, until};

pub fn top_by(by: SortBy, limit: u32) -> TopOptions {
    TopOptions { node: None, by, limit, window: None, name: None, application: None, initial_call: None }
}

async fn changes(cluster: &Cluster, tracker: &mut Tracker) -> String {
    let events = tracker.observe(&cluster.sample(PATIENT).await);
    events.iter().map(Event::to_string).collect::<Vec<_>>().join("\n").replace("@127.0.0.1", "")
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_of_a_cluster_become_events() {
    let host = Host::start().await;
    let (mut a, cluster) = host.attached("-kernel dist_auto_connect never");
    let mut b = host.erlang("b@127.0.0.1", "-kernel dist_auto_connect never");
    a.connect(&b);
    let tracker = &mut Tracker::default();
    assert_eq!(changes(&cluster, tracker).await, "a was found\nb was found");
    let sample = cluster.sample(PATIENT).await;
    let node = &sample.nodes[1];
    assert_eq!(node.otp, b.eval("list_to_integer(erlang:system_info(otp_release))"));
    assert_eq!((&node.sees[..], node.schedulers, &node.elixir), (&[a.name.clone()][..], 2, &None));
    assert!(node.memory.total_bytes > node.memory.code_bytes && node.memory.code_bytes > node.memory.atom_bytes);
    assert_eq!(Status::of(&sample).problems, []);

    b.eval("[supervisor:F(shop_sup, Id) || Id <- [cart, {till, 1}], F <- [terminate_child, restart_child]]");
    let events = changes(&cluster, tracker).await;
    assert!(events.starts_with("cart on b was restarted") && events.contains("\nshop_sup/{till,1} on b"), "{events}");
    b.eval("register(slow, spawn(shop, wait, []))");
    for expected in ["", "the queue of slow on b is growing: 1000 messages", ""] {
        b.eval("[slow ! N || N <- lists:seq(1, 500)], shop:queue(slow)");
        assert_eq!(changes(&cluster, tracker).await, expected);
    }

    a.eval("disconnect_node(hd(nodes()))");
    for node in [&mut a, &mut b] {
        node.wait_for("nodes()", "[]").await;
        node.eval("yes = global:register_name(leader, whereis(cart), fun global:random_notify_name/3)");
    }
    let split = "partition: no connection between a and b\n\
                 split brain: [a], [b] run as separate clusters; global names registered more than once: leader";
    assert_eq!(changes(&cluster, tracker).await, split);
    a.connect(&b);
    assert_eq!(changes(&cluster, tracker).await, "the partition has healed: a, b are connected");

    drop(b);
    assert!(changes(&cluster, tracker).await.starts_with("b was lost"));
    a.wait_for("{nodes(), length(element(2, erl_epmd:names({127,0,0,1})))}", "{[],1}").await;
    let mut b = host.erlang("b@127.0.0.1", "+P 1024");
    assert_eq!(changes(&cluster, tracker).await, "b was found\nb was restarted");
    b.eval("[spawn(shop, wait, []) || _ <- lists:seq(1, 850)], ok");
    let problems = Status::of(&cluster.sample(PATIENT).await).problems;
    assert!(problems.iter().any(|it| it.kind == ProblemKind::Limit && it.reason.contains("of 1024 processes")));
    b.eval("logger:set_primary_config(level, none), [catch spawn(shop, wait, []) || _ <- lists:seq(1, 200)], ok");
    let silent = cluster.sample(PATIENT).await.silent;
    assert!(silent[0].reason.contains("the process table is full"), "{silent:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn processes_are_ranked_and_found_on_all_nodes() {
    let host = Host::start().await;
    let (mut a, cluster) = host.attached("");
    let mut b = host.erlang("b@127.0.0.1", "");
    a.connect(&b);
    for (node, name, size) in [(&mut a, "large", 5), (&mut b, "huge", 20)] {
        node.eval("[spawn(shop, wait, []) || _ <- lists:seq(1, 9000)], ok");
        node.eval(&format!(
            "register({name}, spawn(shop, hold, [{size}00000])), [{name} ! N || N <- lists:seq({size}, 99)]"
        ));
        node.wait_for(&format!("process_info(whereis({name}), status)"), "{status,waiting}").await;
        node.eval("garbage_collect()");
    }
    let names = async |options| {
        let top = cluster.top(&options, PATIENT).await.unwrap();
        assert!(top.total > 9000 && top.silent.is_empty(), "{top:?}");
        top.processes.into_iter().map(|process| process.name.unwrap_or_default()).collect::<Vec<_>>()
    };
    assert_eq!(names(top_by(SortBy::Memory, 2)).await, ["huge", "large"]);
    assert_eq!(names(top_by(SortBy::Queue, 2)).await, ["large", "huge"]);
    assert_eq!(names(TopOptions { node: Some("a".into()), ..top_by(SortBy::Memory, 1) }).await, ["large"]);
    assert_eq!(names(top_by(SortBy::Reductions, 1000)).await.len(), 1000);
    b.eval("register(busy, spawn(shop, spin, []))");
    until(async || match names(TopOptions { window: Some(BRIEF), ..top_by(SortBy::Reductions, 1) }).await {
        names if names == ["busy"] => Ok(()),
        names => Err(names),
    })
    .await;
    b.eval("exit(whereis(busy), kill)");
    fails(cluster.top(&top_by(SortBy::Queue, 0), PATIENT).await, InvalidArgument, "from 1 to 1000");

    let pid = b.eval("global:register_name({job, 1}, whereis(huge)), whereis(huge)");
    for (node, text) in [
        (None, "huge"),
        (None, ":huge"),
        (None, &format!("b@127.0.0.1/{pid}")),
        (None, "{global, {job, 1}}"),
        (Some("a"), "{:via, :global, {:job, 1}}"),
        (Some("b"), &format!("#PID{pid}")),
        (Some("b"), pid.trim_matches(['<', '>'])),
    ] {
        let found =
            cluster.inspect(&Target { node: node.map(Into::into), process: text.into() }, PATIENT).await.unwrap();
        assert_eq!((&found.process.node, &found.process.pid), (&b.name, &pid), "{text}");
    }
    for (text, code, expected) in [
        ("cart", InvalidArgument, "exists on a@127.0.0.1, b@127.0.0.1"),
        ("c@127.0.0.1/cart", NotFound, "there is no node"),
        ("made_up_name", NotFound, "there is no process"),
        ("<0.4000000000.4000000000>", NotFound, "there is no process"),
        ("{via, shop, 1}", InvalidArgument, "known registry"),
        ("[]", InvalidArgument, "not a process"),
    ] {
        fails(cluster.inspect(&process(text), PATIENT).await, code, expected);
    }
    assert!(a.eval(r#"catch list_to_existing_atom("made_up_name")"#).contains("badarg"));
    fails(cluster.kill(&process(&pid), None, PATIENT).await, InvalidArgument, "which node");
    assert!(cluster.state(&process("huge"), PATIENT).await.unwrap().notes[0].contains("too large"));
}

#[tokio::test(flavor = "multi_thread")]
async fn trees_and_inspections_show_structure_but_no_data() {
    let host = Host::start().await;
    let (mut a, cluster) = host.attached("");
    a.eval("[supervisor:start_child(pool, [shop, server, []]) || _ <- lists:seq(1, 503)], ok");
    let of = |name: &str| TreeOptions { application: Some(name.into()), ..TreeOptions::default() };
    let tree = cluster.tree(&of("shop"), PATIENT).await.unwrap().entries;
    let ids: Vec<_> = tree.iter().map(|entry| (entry.depth, entry.id.as_deref().unwrap_or("-"))).collect();
    assert_eq!(ids[..6], [(0, "-"), (1, "cart"), (1, "{till,1}"), (1, "once"), (1, "pool"), (2, "-")]);
    assert_eq!((tree.len(), tree[4].note.as_deref()), (505, Some("has 3 more children")));
    let roots = cluster.tree(&TreeOptions { depth: Some(0), ..TreeOptions::default() }, PATIENT).await.unwrap();
    assert_eq!(roots.entries.iter().flat_map(|entry| &entry.name).collect::<Vec<_>>(), ["kernel_sup", "shop_sup"]);
    let kernel = cluster.tree(&of("kernel"), PATIENT).await.unwrap().entries;
    assert!(kernel.iter().any(|entry| entry.name.as_deref() == Some("net_kernel")));
    let worker = cluster.tree(&TreeOptions { root: Some("cart".into()), ..TreeOptions::default() }, PATIENT).await;
    assert_eq!(worker.unwrap().entries.len(), 1);
    fails(cluster.tree(&of("shoe"), PATIENT).await, NotFound, "not running");

    let state = cluster.state(&process("cart"), PATIENT).await.unwrap();
    assert_eq!((state.state.as_deref(), Some(state.pid)), (Some("hush"), tree[1].pid.clone()));
    assert!(state.dictionary.contains(&"{password,hush}".into()));
    let watcher = a.eval("gen_server:cast(cart, block), cart ! hush, monitor(process, cart), self()");
    a.wait_for("process_info(whereis(cart), current_function)", "{current_function,{shop,wait,0}}").await;
    let cart = cluster.inspect(&process("cart"), PATIENT).await.unwrap();
    assert!(cart.stack[0].starts_with("shop:wait/0 (shop.erl:") && cart.links[0].ends_with("(shop_sup)"), "{cart:?}");
    assert_eq!((&*cart.process.initial_call, cart.application.as_deref()), ("shop:init/1", Some("shop")));
    assert!(cart.monitored_by.contains(&watcher) && !format!("{cart:?}").contains("hush"), "{cart:?}");

    a.eval(r"P = spawn(shop, wait, []), register('odd\e[m', P), P ! '\e[m', register(true, spawn(shop, wait, []))");
    let odd = process(r"'odd\e[m'");
    assert_eq!(cluster.inspect(&odd, PATIENT).await.unwrap().process.name.unwrap(), r"odd\u{1b}[m");
    assert_eq!(cluster.state(&odd, PATIENT).await.unwrap().messages, [r"'\e[m'"]);
    assert_eq!(a.eval(r"{shop:queue('odd\e[m'), shop:queue(cart)}"), "{1,1}");
    assert_eq!(cluster.sample(PATIENT).await.silent, []);
    for found in cluster.top(&top_by(SortBy::Reductions, 15), PATIENT).await.unwrap().processes {
        assert_eq!(cluster.inspect(&process(&found.pid), PATIENT).await.unwrap().process.name, found.name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_stops_inside_a_node_is_noticed() {
    let host = Host::start().await;
    let (mut a, cluster) = host.attached("");
    let problems = async |cluster: &Cluster| -> Vec<_> {
        Status::of(&cluster.sample(PATIENT).await).problems.iter().map(|problem| problem.kind).collect()
    };
    a.eval("global:register_name(leader, whereis(once))");
    let tracker = &mut Tracker::after(&cluster.sample(PATIENT).await);
    assert_eq!(changes(&cluster, tracker).await, "");

    a.eval("[supervisor:terminate_child(shop_sup, Id) || Id <- [cart, once, {till, 1}]]");
    a.wait_for("global:registered_names()", "[]").await;
    assert_eq!(changes(&cluster, tracker).await, "");
    let lost = changes(&cluster, tracker).await.replace(" on a is gone and was not restarted", "");
    assert_eq!(lost, "cart\nonce\nshop_sup/{till,1}\n{global,leader}");
    assert_eq!(problems(&cluster).await, [ProblemKind::ChildStopped]);

    a.eval("application:stop(shop)");
    assert_eq!(changes(&cluster, tracker).await, "the application shop has stopped on a");
    assert_eq!(problems(&cluster).await, [ProblemKind::ApplicationStopped]);
    a.eval("application:start(shop)");
    assert!(changes(&cluster, tracker).await.starts_with("the application shop runs again on a"));
    assert_eq!(problems(&cluster).await, []);

    // A crash is also noticed if it happened before the first sample.
    cluster.close();
    a.eval("exit(whereis(shop_sup), kill)");
    a.wait_for("lists:keymember(shop, 1, application:which_applications())", "false").await;
    let later = Cluster::new(host.config(&a));
    assert_eq!(problems(&later).await, [ProblemKind::ApplicationStopped]);
    a.eval("application:stop(shop), ok = application:unload(shop)");
    assert_eq!(problems(&later).await, []);
}
