//! Loading compiled modules.

use base::ErrorCode::{FailedPrecondition, InvalidArgument};
use beam::LoadOptions;

use crate::harness::{Host, PATIENT, fails};

#[tokio::test(flavor = "multi_thread")]
async fn a_module_is_loaded_on_all_chosen_nodes_or_none() {
    let host = Host::start().await;
    let (mut a, cluster) = host.attached("");
    let mut b = host.erlang("b@127.0.0.1", "");
    a.connect(&b);
    let [one, two, three] = [1, 2, 3].map(|version| {
        let source =
            format!("-module(fix). -export([v/0, wait/0]). v() -> {version}. wait() -> receive _ -> v() end.\n");
        std::fs::write(host.folder.path().join("fix.erl"), source).unwrap();
        a.eval(r#"{ok, _, Code} = compile:file(fix, [binary]), file:write_file("code", base64:encode(Code))"#);
        std::fs::read_to_string(host.folder.path().join("code")).unwrap()
    });
    let load = async |code: &str, nodes: &[&str], purge| {
        let options = LoadOptions { code: code.into(), nodes: nodes.iter().map(ToString::to_string).collect(), purge };
        cluster.load(&options, PATIENT).await.map(|all| all.into_iter().map(|it| it.outcome).collect::<Vec<_>>())
    };
    assert_eq!(load(&one, &["b"], false).await.unwrap(), ["added"]);
    assert_eq!(load(&one, &[], false).await.unwrap(), ["added", "unchanged"]);
    b.eval("register(old, spawn(fix, wait, []))");
    b.wait_for("process_info(whereis(old), status)", "{status,waiting}").await;
    assert_eq!(load(&two, &[], false).await.unwrap(), ["replaced", "replaced"]);
    fails(load(&three, &[], false).await, FailedPrecondition, "--purge");
    assert_eq!([a.eval("fix:v()"), b.eval("is_pid(whereis(old))")], ["2", "true"]);
    load(&three, &[], true).await.unwrap();
    assert_eq!([a.eval("fix:v()"), b.eval("whereis(old)")], ["3", "undefined"]);
    fails(load("aGVsbG8=", &[], false).await, InvalidArgument, "not a compiled module");
}
