//! Traces, and every way in which they end.

use base::ErrorCode::{FailedPrecondition, InvalidArgument, NotFound};
use beam::limits::TRACE_DURATION_MAX;
use beam::{Activity, Cluster, Trace, TraceOptions};

use crate::harness::{BRIEF, Host, Node, PATIENT, fails};

pub fn trace_of(function: &str, count: u32) -> TraceOptions {
    let function = function.into();
    TraceOptions {
        node: None,
        function,
        process: None,
        activities: [].into(),
        returns: false,
        duration: TRACE_DURATION_MAX,
        count,
    }
}

pub async fn lines(mut trace: Trace) -> Vec<String> {
    let mut lines = Vec::new();
    while let Some(event) = tokio::time::timeout(PATIENT, trace.next()).await.unwrap() {
        lines.push(event.text);
    }
    lines
}

async fn wait_until_clean(node: &mut Node) {
    node.wait_for("{shop:is_traced(), shop:workers()}", "{false,[]}").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn traces_end_at_their_limits_and_with_the_connection() {
    let host = Host::start().await;
    let (mut a, cluster) = host.attached("");
    let start = async |options| cluster.trace(&options, PATIENT).await;

    let trace = start(TraceOptions { returns: true, ..trace_of("shop:price", 4) }).await.unwrap();
    a.eval("[catch shop:price(N) || N <- [4, 0, 5]]");
    let calls =
        ["shop:price(4)", "shop:price/1 returned 25", "shop:price(0)", "shop:price/1 failed with error: badarith"];
    assert_eq!(lines(trace).await[1..], [&calls[..], &["the count was reached"]].concat());
    wait_until_clean(&mut a).await;

    let trace = start(TraceOptions { process: Some("cart".into()), ..trace_of("shop", 1) }).await.unwrap();
    a.eval("shop:price(1), cart ! hello");
    assert_eq!(lines(trace).await[1], "shop:handle_info(hello, hush)");
    wait_until_clean(&mut a).await;

    let trace = start(TraceOptions { duration: BRIEF, ..trace_of("shop:price/1", 9) }).await.unwrap();
    assert_eq!(lines(trace).await, ["tracing shop:price/1", "the time is up"]);

    // The node ends a flood even though nobody reads the events.
    let trace = start(trace_of("shop:price/1", 100)).await.unwrap();
    a.eval("register(busy, spawn(shop, spin, []))");
    wait_until_clean(&mut a).await;
    a.eval("exit(whereis(busy), kill)");
    let flood = lines(trace).await;
    assert!(flood.len() == 102 || flood.last().unwrap().contains("more memory"), "{flood:?}");

    fails(start(trace_of("shoe", 1)).await, NotFound, "no module shoe");
    fails(start(trace_of("shop:price/2", 1)).await, NotFound, "no function matches");
    fails(start(trace_of("'_'", 1)).await, InvalidArgument, "not traceable");
    fails(start(trace_of("shop", 1001)).await, InvalidArgument, "from 1 to 1000");

    drop(start(trace_of("shop:price", 9)).await.unwrap());
    wait_until_clean(&mut a).await;
    let trace = start(trace_of("shop:price", 9)).await.unwrap();
    assert_eq!(a.eval("shop:is_traced()"), "true");
    cluster.close();
    wait_until_clean(&mut a).await;
    assert!(lines(trace).await[1].contains("the connection closed"));
}

#[tokio::test(flavor = "multi_thread")]
async fn traces_of_others_are_left_alone() {
    let host = Host::start().await;
    let (mut a, cluster) = host.attached("");
    a.eval("register(theirs, spawn(shop, wait, [])), erlang:trace_pattern({shop, tax, 1}, true, [local])");
    drop(cluster.trace(&trace_of("shop:price", 1), PATIENT).await.unwrap());
    wait_until_clean(&mut a).await;

    a.eval("erlang:trace(self(), true, [call, {tracer, whereis(theirs)}])");
    let has_sessions = a.eval("list_to_integer(erlang:system_info(otp_release)) >= 27") == "true";
    for function in ["shop:tax", "shop:price"] {
        let trace = cluster.trace(&trace_of(function, 1), PATIENT).await;
        a.eval(&format!("{function}(1)"));
        if has_sessions {
            assert_eq!(lines(trace.unwrap()).await[1], format!("{function}(1)"));
        } else {
            fails(trace, FailedPrecondition, "another trace is running");
        }
    }
    wait_until_clean(&mut a).await;
    a.eval("shop:tax(2)");
    a.wait_for("shop:queue(theirs)", "2").await;
}

#[test]
fn a_trace_ends_if_muster_freezes_and_not_otherwise() {
    let running = tokio::runtime::Runtime::new().unwrap();
    // Its tasks run only within `block_on()`.
    let frozen = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let host = running.block_on(Host::start());
    let [mut a, mut b] = ["a@127.0.0.1", "b@127.0.0.1"].map(|name| host.erlang(name, "-kernel net_ticktime 600"));
    let start = async |node| Cluster::new(host.config(node)).trace(&trace_of("shop:price", 1), PATIENT).await.unwrap();
    let (renewed, _expiring) = (running.block_on(start(&a)), frozen.block_on(start(&b)));

    running.block_on(wait_until_clean(&mut b));
    assert_eq!(b.eval("length(nodes(hidden))"), "1");
    a.eval("shop:price(1)");
    assert_eq!(running.block_on(lines(renewed))[1], "shop:price(1)");
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_spawns_and_collections_are_traced() {
    let host = Host::start().await;
    let (mut a, cluster) = host.attached("");
    for (activity, process, action, expected) in [
        (Activity::Receive, "cart", "cart ! hello", "received hello"),
        (Activity::Send, "cart", "gen_server:call(cart, get)", "hello} to "),
        (Activity::Gc, "cart", "garbage_collect(whereis(cart))", "major collection left "),
        (Activity::Spawn, "pool", "supervisor:start_child(pool, [shop, server, []])", " in shop:init/1"),
    ] {
        let options = TraceOptions { activities: [activity].into(), process: Some(process.into()), ..trace_of("", 1) };
        let trace = cluster.trace(&options, PATIENT).await.unwrap();
        a.eval(action);
        let lines = lines(trace).await;
        assert!(lines.len() == 3 && lines[1].contains(expected), "{lines:?}");
        wait_until_clean(&mut a).await;
    }

    // A flood of all kinds in all processes ends at the count.
    a.eval("spawn(fun Flood() -> spawn_monitor(lists, seq, [1, 999]), receive _ -> Flood() end end)");
    let activities = [Activity::Send, Activity::Receive, Activity::Spawn, Activity::Gc].into();
    let trace = cluster.trace(&TraceOptions { activities, ..trace_of("", 50) }, PATIENT).await.unwrap();
    let lines = lines(trace).await;
    assert_eq!((lines.len(), lines[lines.len() - 1].as_str()), (52, "the count was reached"), "{lines:?}");
    wait_until_clean(&mut a).await;
}
