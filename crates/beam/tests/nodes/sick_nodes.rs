//! A sick node is not made sicker.

use std::time::Duration;

use base::ErrorCode::{FailedPrecondition, TooLarge, Unreachable};
use beam::limits::REQUESTS_MAX;
use beam::{Cluster, Error, SortBy, TreeOptions};

use crate::harness::{BRIEF, Host, Node, PATIENT, call, fails, process, until};
use crate::observing::top_by;

/// Repeats `attempt` with longer and longer timeouts, until all that does not hang has finished within one.
async fn with_enough_time<T, E: std::fmt::Debug>(mut attempt: impl AsyncFnMut(Duration) -> Result<T, E>) -> T {
    let mut timeout = BRIEF / 2;
    until(async || {
        timeout *= 2;
        attempt(timeout).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_node_and_blocked_supervisor_leave_no_worker_behind() {
    let host = Host::start().await;
    let (mut a, cluster) = host.attached("");
    let mut b = host.erlang("b@127.0.0.1", "");
    a.connect(&b);
    assert_eq!(cluster.sample(PATIENT).await.nodes.len(), 2);
    a.eval("spawn(supervisor, start_child, [pool, [shop, wait, []]])");
    a.wait_for(
        "process_info(whereis(pool), [status, current_function])",
        "[{status,waiting},{current_function,{shop,wait,0}}]",
    )
    .await;
    let before = [&mut a, &mut b].map(|node| node.eval("put(before, processes()), whereis(cart)"));

    b.stop();
    let options = TreeOptions { application: Some("shop".into()), ..TreeOptions::default() };
    let tree = with_enough_time(async |timeout| match cluster.tree(&options, timeout).await.unwrap() {
        tree if tree.entries.len() == 5 => Ok(tree),
        tree => Err(tree),
    })
    .await;
    assert_eq!(tree.entries[4].note.as_deref(), Some("is blocked in shop:wait/0"));
    assert!(tree.silent[0].node == b.name && tree.silent[0].reason.contains("stopped"), "{tree:?}");
    assert_eq!(cluster.top(&top_by(SortBy::Memory, 5), BRIEF).await.unwrap().silent.last(), tree.silent.last());
    assert_eq!(cluster.sample(BRIEF).await.silent.last(), tree.silent.last());
    fails(cluster.restart(&process("a@127.0.0.1/pool"), Some("any"), PATIENT).await, FailedPrecondition, "blocked");

    // Requests that have failed must not be carried out when the node continues.
    let calls = (0..3 * REQUESTS_MAX).map(|_| cluster.call(Some("b"), "gen_server:stop(cart)", &[], BRIEF));
    for result in futures::future::join_all(calls).await {
        fails(result, Unreachable, "stopped");
    }
    b.resume();
    assert_eq!(cluster.sample(PATIENT).await.silent, []);
    assert_eq!(a.eval("shop:queue(pool)"), "0");

    with_enough_time(async |timeout| {
        let result = cluster.call(Some("a"), "supervisor:which_children(pool)", &[], timeout).await;
        if matches!(result, Err(Error::Timeout { .. })) && a.eval("shop:queue(pool)") != "0" {
            Ok(())
        } else {
            Err(result)
        }
    })
    .await;
    for (node, cart) in [&mut a, &mut b].into_iter().zip(before) {
        node.wait_for("processes() -- get(before)", "[]").await;
        assert_eq!(node.eval("whereis(cart)"), cart);
    }
}

/// A call that would hang for an hour, once its guard and its worker are running.
async fn hanging_call(cluster: &Cluster, node: &mut Node) -> tokio::task::JoinHandle<Result<beam::Returned, Error>> {
    let cluster = cluster.clone();
    let call = tokio::spawn(async move { cluster.call(Some("a"), "shop:wait()", &[], Duration::MAX).await });
    node.wait_for("length(shop:workers())", "2").await;
    call
}

#[tokio::test(flavor = "multi_thread")]
async fn work_is_bounded_and_leaves_nothing_on_the_node() {
    let host = Host::start().await;
    let (mut a, cluster) = host.attached("");
    fails(call(&cluster, "shop:hoard([])").await, TooLarge, "memory");

    // A suspension that has failed does not take effect later.
    a.eval("gen_server:cast(cart, block)");
    with_enough_time(async |timeout| match cluster.suspend(&process("cart"), timeout).await {
        Err(Error::Refused(why)) if why.contains("was not suspended") => Ok(()),
        other => Err(other),
    })
    .await;
    assert_eq!(a.eval("cart ! continue, gen_server:call(cart, get, 90000)"), "hush");

    // A restart that is abandoned halfway is completed.
    let old = a.eval("gen_server:cast(cart, block), whereis(cart)");
    a.wait_for("shop:queue(cart)", "0").await;
    let cart = process("cart");
    tokio::select! {
        result = cluster.restart(&cart, None, PATIENT) => panic!("the child cannot stop yet: {result:?}"),
        () = a.wait_for("{shop:queue(cart), shop:queue(shop_sup)}", "{1,1}") => {}
    }
    a.wait_for("shop:workers()", "[]").await;
    a.eval(&format!(r#"list_to_pid("{old}") ! continue"#));
    a.wait_for(&format!(r#"lists:member(whereis(cart), [undefined, list_to_pid("{old}")])"#), "false").await;

    let mut footprints = Vec::new();
    for _ in 0..4 {
        cluster.sample(PATIENT).await;
        cluster.top(&top_by(SortBy::Queue, 5), PATIENT).await.unwrap();
        footprints.push(a.eval("{erlang:system_info(atom_count), length(erlang:loaded())}"));
    }
    assert_eq!(footprints[2], footprints[3]);
    let foreign = "[M || {M, File} <- code:all_loaded(), is_list(File), not lists:prefix(code:root_dir(), File)]";
    assert_eq!(a.eval(foreign), "[shop]");

    a.wait_for("shop:workers()", "[]").await;
    hanging_call(&cluster, &mut a).await.abort();
    a.wait_for("shop:workers()", "[]").await;
    let call = hanging_call(&cluster, &mut a).await;
    cluster.close();
    fails(call.await.unwrap(), Unreachable, "closed");
    a.wait_for("shop:workers()", "[]").await;
}
