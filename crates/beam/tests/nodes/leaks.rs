//! Finding the process, table, port or supervisor behind a problem.

use beam::{PortRank, SortBy, TopOptions, TreeOptions};

use crate::harness::{Host, PATIENT};
use crate::observing::top_by;

#[tokio::test(flavor = "multi_thread")]
async fn binaries_tables_and_ports_lead_to_their_owners() {
    let host = Host::start().await;
    let (mut a, cluster) = host.attached("");
    for (name, work) in [
        ("once", "put('$process_label', {basket, 7}), [binary:copy(<<N>>, 1 bsl 20) || N <- lists:seq(1, 30)]"),
        ("cart", "ets:insert(ets:new(sessions, [private]), [{N, lists:seq(1, 99)} || N <- lists:seq(1, 5000)])"),
        (
            "cart",
            r#"port_command(open_port({spawn, "cat >/dev/null #hush"}, [out]), <<0:80000000>>), garbage_collect()"#,
        ),
    ] {
        a.eval(&format!("sys:replace_state({name}, fun(_) -> {work} end), ok"));
    }
    let top = async |options| cluster.top(&options, PATIENT).await.unwrap().processes;
    let hoarder = top(top_by(SortBy::Binaries, 1)).await.remove(0);
    assert_eq!((hoarder.label.as_deref(), hoarder.binary_bytes.unwrap() >> 20), (Some("{basket,7}"), 30));
    let table = cluster.tables(None, 1, PATIENT).await.unwrap().tables.remove(0);
    assert_eq!((&*table.name, &*table.owner_name, table.objects), ("sessions", "cart", 5_000));
    let ports = cluster.ports(None, PortRank::Output, 99, PATIENT).await.unwrap().ports;
    assert_eq!((&*ports[0].driver, &*ports[0].owner_name, ports[0].output_bytes), ("cat", "cart", 10_000_000));
    assert!(ports.iter().any(|port| port.remote.as_ref().is_some_and(|it| it.starts_with("127.0.0.1:"))));

    a.eval("{ok, L} = gen_tcp:listen(0, [binary, {active, false}, {ip, loopback}]), {ok, {Ip, P}} = inet:sockname(L), \
        {ok, C} = gen_tcp:connect(Ip, P, []), {ok, S} = gen_tcp:accept(L), gen_tcp:send(C, <<0:8000000>>), gen_tcp:recv(S, 1000000), ok");
    assert_eq!(cluster.ports(None, PortRank::Input, 1, PATIENT).await.unwrap().ports[0].input_bytes, 1_000_000);

    let all = || top_by(SortBy::Memory, 99);
    assert_eq!(top(TopOptions { name: Some("BASKET".into()), ..all() }).await[0].pid, hoarder.pid);
    assert_eq!(top(TopOptions { initial_call: Some("shop:init".into()), ..all() }).await.len(), 3);
    let of = |app: &str| TopOptions { application: Some(app.into()), name: Some("_sup".into()), ..all() };
    assert_eq!((top(of("shop")).await.len(), top(of("nothing")).await.len()), (1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn trees_count_restarts_and_follow_links() {
    let host = Host::start().await;
    let (mut a, cluster) = host.attached("");
    let options = TreeOptions { application: Some("shop".into()), ..TreeOptions::default() };
    let tree = async || cluster.tree(&options, PATIENT).await.unwrap().entries;
    cluster.sample(PATIENT).await;
    a.eval("put(old, whereis(cart)), exit(get(old), kill)");
    a.wait_for("lists:member(whereis(cart), [undefined, get(old)])", "false").await;
    let restarts = tree().await.remove(0).restarts.unwrap();
    assert_eq!((restarts.count, restarts.last_s.is_some(), restarts.intensity, restarts.period_s), (1, true, 100, 5));
    // The supervisor does not remember this one, so only the samples know of both.
    cluster.sample(PATIENT).await;
    a.eval("supervisor:terminate_child(shop_sup, cart), supervisor:restart_child(shop_sup, cart)");
    cluster.sample(PATIENT).await;
    assert_eq!(tree().await.remove(0).restarts.unwrap().count, 2);

    // Like `ranch_conns_sup`, this is declared as a supervisor and has a loop of its own.
    let start = "fun() -> {ok, spawn_link(fun() -> shop:server(connection), shop:wait() end)} end";
    a.eval(&format!("supervisor:start_child(shop_sup, #{{id => own, type => supervisor, start => {{erlang, apply, [{start}, []]}}}})"));
    a.wait_for("is_pid(whereis(connection))", "true").await;
    let last = tree().await.pop().unwrap();
    assert_eq!((last.name.as_deref(), last.depth), (Some("connection"), 2));
}
