//! Kill, restart, suspend, resume, send and call, in both languages.

use base::ErrorCode::{FailedPrecondition, InvalidArgument, NotFound};
use beam::{Cluster, TreeOptions};

use crate::harness::{Host, PATIENT, call, fails, process};
use crate::tracing::{lines, trace_of};

#[tokio::test(flavor = "multi_thread")]
async fn erlang_processes_are_operated() {
    let host = Host::start().await;
    let (mut a, cluster) = host.attached("");
    let cart = &process("cart");

    cluster.suspend(cart, PATIENT).await.unwrap();
    let own = a.eval("self()");
    let message = format!(r#"{{{own}, "hi", <<"hi">>, #{{a => [-1.5, -70000, 16#1ffffffffffffffff | b]}}}}"#);
    cluster.send(cart, &message, PATIENT).await.unwrap();
    assert_eq!(a.eval("{sys:get_state(cart), shop:queue(cart)}"), "{hush,1}");
    cluster.resume(cart, PATIENT).await.unwrap();
    assert_eq!(a.eval(&format!("gen_server:call(cart, get) =:= {}", message.replace(&own, "self()"))), "true");

    let old = a.eval("whereis(cart)");
    let restarted = cluster.restart(cart, None, PATIENT).await.unwrap();
    assert_eq!((restarted.old_pid, restarted.new_pid), (Some(old), Some(a.eval("whereis(cart)"))));
    a.eval("supervisor:terminate_child(shop_sup, {till, 1})");
    let till = cluster.restart(&process("shop_sup"), Some("{till,1}"), PATIENT).await.unwrap();
    assert!(till.old_pid.is_none() && till.new_pid.is_some());
    a.eval("supervisor:start_child(pool, [shop, server, [pooled]]), register(plain, spawn(shop, wait, []))");
    for (target, child, code, expected) in [
        ("shop_sup", Some("card"), NotFound, "cart"),
        ("cart", Some("cart"), FailedPrecondition, "not a supervisor"),
        ("plain", None, FailedPrecondition, "not the child"),
        ("once", None, FailedPrecondition, "temporary"),
        ("pooled", None, FailedPrecondition, "dynamic"),
        ("net_kernel", None, FailedPrecondition, "runtime system"),
    ] {
        fails(cluster.restart(&process(target), child, PATIENT).await, code, expected);
    }

    fails(cluster.suspend(&process("plain"), PATIENT).await, FailedPrecondition, "not a gen_server");
    for vital in ["init", "application_controller", "code_server", "net_kernel"] {
        fails(cluster.kill(&process(vital), None, PATIENT).await, FailedPrecondition, "runtime system");
    }
    assert!(cluster.kill(&process("once"), Some("shutdown"), PATIENT).await.unwrap().alive);
    assert!(!cluster.kill(&process("once"), None, PATIENT).await.unwrap().alive);
    assert_eq!(a.eval("whereis(once)"), "undefined");

    let arguments = ["1".to_owned(), "3".to_owned()];
    assert_eq!(cluster.call(Some("a"), "lists:seq/2", &arguments, PATIENT).await.unwrap().result, "[1,2,3]");
    fails(cluster.call(None, "lists:seq/3", &arguments, PATIENT).await, InvalidArgument, "arity");
    assert_eq!(call(&cluster, r#"io:format("printed on the node~n")"#).await.unwrap(), "ok");
    assert!(call(&cluster, "lists:seq(1, 200000)").await.unwrap().len() <= 2 * beam::limits::RESULT_CHARS_MAX);
    fails(call(&cluster, "lists:seq(1)").await, NotFound, "there is lists:seq/2");
    fails(call(&cluster, "shop:price(0)").await, FailedPrecondition, "shop:price/1 failed with error: badarith");
    fails(call(&cluster, "erlang:throw({ok, []})").await, FailedPrecondition, "throw: {ok,[]}");
}

const SHOP: &str = r#"
    stock = %{id: Shop.Stock, start: {Agent, :start_link, [fn -> %{apples: "few"} end, [name: Shop.Stock]]}}
    children = [stock, {Registry, keys: :unique, name: Shop.Names}, {DynamicSupervisor, name: Shop.Jobs}]
    {:ok, _} = Supervisor.start_link(children, strategy: :one_for_one, name: Shop.Supervisor)
    {:ok, task} = DynamicSupervisor.start_child(Shop.Jobs, {Task, &:shop.wait/0})
    Process.register(task, Shop.Task)
    Agent.start(fn -> 7 end, name: {:via, Registry, {Shop.Names, "seven"}})
"#;

#[tokio::test(flavor = "multi_thread")]
async fn elixir_nodes_are_operated_in_elixir() {
    let host = Host::start().await;
    let e = host.elixir("e@127.0.0.1", SHOP);
    let cluster = Cluster::new(host.config(&e));
    let state = async |name| cluster.state(&process(name), PATIENT).await.unwrap().state;

    assert!(cluster.sample(PATIENT).await.nodes[0].elixir.as_ref().unwrap().starts_with("1."));
    let tree = cluster.tree(&TreeOptions::default(), PATIENT).await.unwrap().entries;
    assert!(tree.iter().any(|entry| entry.depth == 2 && entry.name.as_deref() == Some("Shop.Task")), "{tree:?}");
    assert_eq!(state("Shop.Stock").await.unwrap(), r#"%{apples: "few"}"#);
    assert_eq!(state(r#"{:via, Registry, {Shop.Names, "seven"}}"#).await.unwrap(), "7");
    assert_eq!(state("Shop.Task").await, None);
    for message in [r#""hé""#, "{:add, %{at: ~D[2020-01-02]}, [Shop.Stock, nil], [a: 1]}"] {
        let written = message.replace("~D[2020-01-02]", "%Date{calendar: Calendar.ISO, year: 2020, month: 1, day: 2}");
        cluster.send(&process("cart"), &written, PATIENT).await.unwrap();
        assert_eq!(state("cart").await.unwrap(), message);
    }
    cluster.suspend(&process("Shop.Stock"), PATIENT).await.unwrap();
    cluster.resume(&process("Shop.Stock"), PATIENT).await.unwrap();
    let restarted = cluster.restart(&process("Shop.Supervisor"), Some("Shop.Stock"), PATIENT).await.unwrap();
    assert!(restarted.child == "Shop.Stock" && restarted.old_pid != restarted.new_pid);
    fails(cluster.restart(&process("Shop.Task"), None, PATIENT).await, FailedPrecondition, "dynamic");

    let trace = cluster.trace(&trace_of("String.split/3", 1), PATIENT).await.unwrap();
    let split = r#"String.split("a,b,", ",", [trim: true])"#;
    assert_eq!(call(&cluster, split).await.unwrap(), r#"["a", "b"]"#);
    assert_eq!(lines(trace).await, ["tracing String.split/3", split, "the count was reached"]);
    assert_eq!(call(&cluster, ":erlang.hd([:a])").await.unwrap(), ":a");
    assert_eq!(call(&cluster, "erlang:hd([a])").await.unwrap(), "a");
}
