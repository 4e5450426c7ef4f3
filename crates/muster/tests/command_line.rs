//! The built binary, as people call it: help, mistakes, exit codes, a node that is not there.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::process::{Command, Output};

fn muster(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_muster"))
        .env("XDG_CONFIG_HOME", env!("CARGO_TARGET_TMPDIR"))
        .args(args)
        .env_remove("MUSTER_API")
        .env("COLUMNS", "120")
        .output()
        .unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Compares with a committed text; `UPDATE=1` rewrites it.
fn golden(name: &str, actual: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
    if std::env::var_os("UPDATE").is_some() {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, actual).unwrap();
    }
    assert_eq!(std::fs::read_to_string(&path).unwrap_or_default(), actual, "{name}; UPDATE=1 rewrites it");
}

#[test]
fn help_is_as_committed() {
    for args in [
        vec!["--help"],
        vec!["vm", "--help"],
        vec!["vm", "create", "--help"],
        vec!["vm", "logs", "-h"],
        vec!["up", "-h"],
    ] {
        let output = muster(&args);
        assert_eq!(output.status.code(), Some(0), "{args:?}");
        let name = format!("{}.txt", args.join("_").replace("--", "").replace('-', ""));
        golden(&name, &text(&output.stdout));
    }
}

#[test]
fn the_version_is_told_to_people_and_to_programs() {
    let version = env!("CARGO_PKG_VERSION");
    assert_eq!(text(&muster(&["version"]).stdout), format!("muster {version}\n"));
    for args in [["-o", "json", "version"], ["version", "-o", "json"]] {
        let told: serde_json::Value = serde_json::from_slice(&muster(&args).stdout).unwrap();
        assert_eq!(told, serde_json::json!({ "version": version }));
    }
}

#[test]
fn mistakes_end_with_2_and_say_what_was_meant() {
    for (args, says) in [
        (vec!["vm", "lsit"], "'list'"),
        (vec!["vm", "create"], "<NAME>"),
        (vec!["vm", "create", "web", "--cpu", "1"], "'--cpus'"),
        (vec!["vm", "create", "web", "--cpus", "0"], "error: --cpus must be at least 1, is 0"),
        (vec!["vm", "create", "web", "--cpus", "two"], "error: --cpus must be an integer, is \"two\""),
        (vec!["topic", "create", "t", "--config", "x"], "error: --config must be KEY=VALUE, is \"x\""),
        (vec!["status", "--output", "xml"], "[possible values: human, json, yaml, csv]"),
        (vec!["status", "--deadline", "soon"], "it must be a duration with its unit, such as 30s"),
        (vec!["vm", "create", "web", "-m", "1K"], "error: --memory-mib must be an integer, is \"1K\""),
        (vec!["vm", "create", "web", "-m", "64M"], "error: --memory-mib must be at least 80, is 64"),
        (vec!["join", "hello"], "not a muster join token"),
        (vec!["up", "--name", "7"], "error: --name: \"7\" is a number"),
        (vec!["up", "--election-timeout-ms", "0"], "error: --election-timeout-ms must be"),
        (vec!["up", "--data-dir=~nobody/x"], "'--data-dir <DIR>': ~nobody/x: home directories of other users"),
        (vec!["dev", "--kafka-listen", "9092"], "error: --kafka-listen must be an address or a name, and a port"),
        (vec!["status", "--api", "not an address"], "error: \"not an address\" is not an address for --api"),
        (vec!["node", "--config", "/nowhere/node.toml", "--deadline", "5s"], "`muster node --config` has none"),
        (vec!["recover", "--data-dir", "/nowhere", "--deadline", "5s"], "`muster recover` has none"),
        (vec!["node"], "--config"),
    ] {
        let output = muster(&args);
        let said = text(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{args:?}: {said}");
        assert!(said.contains(says), "{args:?}: {said}");
    }
}

#[test]
fn where_no_node_answers_it_says_so_and_ends_with_1() {
    // The port is bound, so that nobody else takes it, but nobody listens.
    let reserved = tokio::net::TcpSocket::new_v4().unwrap();
    reserved.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = reserved.local_addr().unwrap().to_string();
    let output = muster(&["status", "--api", &address]);
    assert_eq!(output.status.code(), Some(1));
    let expect =
        format!("error: no node answers at {address}: start one with `muster up`, or name another with --api\n");
    assert_eq!(text(&output.stderr), expect);
    let json = muster(&["status", "--api", &address, "--output", "json"]);
    let error: serde_json::Value = serde_json::from_slice(&json.stderr).unwrap();
    assert_eq!(error["error"]["code"], "unreachable");
}

/// Takes one request, to its end, and gives its connection and its key.
fn request_at(listener: &TcpListener) -> (TcpStream, Option<String>) {
    let (stream, _) = listener.accept().unwrap();
    let mut lines = BufReader::new(stream.try_clone().unwrap());
    let (mut key, mut length) = (None, 0);
    loop {
        let mut line = String::new();
        lines.read_line(&mut line).unwrap();
        let line = line.trim_end().to_ascii_lowercase();
        if line.is_empty() {
            break;
        }
        match line.split_once(": ") {
            Some(("idempotency-key", value)) => key = Some(value.to_owned()),
            Some(("content-length", value)) => length = value.parse().unwrap(),
            _ => {}
        }
    }
    lines.read_exact(&mut vec![0; length]).unwrap();
    (stream, key)
}

#[test]
fn a_call_whose_connection_breaks_is_sent_again_under_its_key() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let calls = std::thread::spawn(move || muster(&["topic", "delete", "orders", "--api", &address]));
    let (first, key) = request_at(&listener);
    drop(first);
    let (mut second, again) = request_at(&listener);
    let problem = r#"{"code":"not_found","detail":"there is no topic `orders`"}"#;
    let head = "HTTP/1.1 404 Not Found\r\ncontent-type: application/problem+json\r\nconnection: close\r\n";
    write!(second, "{head}content-length: {}\r\n\r\n{problem}", problem.len()).unwrap();
    assert!(key.is_some(), "it had none");
    assert_eq!(key, again);
    assert!(text(&calls.join().unwrap().stderr).contains("there is no topic `orders`"));
}

#[test]
fn a_deadline_is_told_to_the_node() {
    for place in ["before", "behind"] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let calls = std::thread::spawn(move || match place {
            "before" => muster(&["--deadline", "2s", "topic", "list", "--api", &address]),
            _ => muster(&["topic", "list", "--api", &address, "--deadline", "2s"]),
        });
        let (stream, _) = listener.accept().unwrap();
        let lines = BufReader::new(stream).lines().map(Result::unwrap);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        assert!(head.iter().any(|line| line.eq_ignore_ascii_case("muster-deadline-ms: 2000")), "{place}: {head:?}");
        assert_eq!(calls.join().unwrap().status.code(), Some(1));
    }
}

#[test]
fn addresses_that_nobody_can_connect_to_are_refused_before_anything_is_begun() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    for (start, flag, address, says) in [
        ("up", "--kafka-listen", "0.0.0.0:19092", "set --kafka-advertise to HOST:PORT, such as 192.168.1.10:19092"),
        ("up", "--kafka-listen", "[::]:19092", "--kafka-advertise to HOST:PORT"),
        ("up", "--api-listen", "0.0.0.0:17400", "--api-advertise to HOST:PORT"),
        ("up", "--peer-listen", "0.0.0.0:17401", "name the one address at which other nodes reach this host"),
        ("up", "--kafka-advertise", "0.0.0.0:9092", "must be an address that clients can connect to"),
        ("up", "--kafka-advertise", "example.org", "--kafka-advertise must be HOST:PORT"),
        ("dev", "--kafka-listen", "0.0.0.0:19092", "name one address of this host"),
        ("demo", "--peer-listen", "[::]:0", "name one address of this host"),
    ] {
        let output = muster(&[start, "--data-dir", data.to_str().unwrap(), flag, address]);
        let said = text(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{start} {flag} {address}: {said}");
        assert!(said.starts_with("error: ") && said.contains(says), "{start} {flag} {address}: {said}");
        assert!(!data.join("identity").exists() && !data.join("node1").exists(), "{start} {flag} {address}");
    }
}

#[test]
fn a_port_that_is_taken_is_named_by_its_setting() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("node.toml");
    let (tcp, udp) = (TcpListener::bind("127.0.0.1:0").unwrap(), UdpSocket::bind("127.0.0.1:0").unwrap());
    let (tcp, udp) = (&tcp.local_addr().unwrap().to_string(), &udp.local_addr().unwrap().to_string());
    for (key, taken) in [("kafka_listen", tcp), ("api_listen", tcp), ("peer_listen", udp)] {
        let address = |other| if other == key { taken } else { "127.0.0.1:0" };
        let keys = ["kafka_listen", "api_listen", "peer_listen"];
        std::fs::write(&file, keys.map(|other| format!("{other} = \"{}\"\n", address(other))).concat()).unwrap();
        let by_file = muster(&["node", "--config", file.to_str().unwrap()]);
        let flags = keys.map(|other| format!("--{}={}", other.replace('_', "-"), address(other)));
        let data_dir = format!("--data-dir={}", dir.path().join("data").display());
        let by_flag = muster(&["up", &data_dir, &flags[0], &flags[1], &flags[2]]);
        for (output, named) in [(by_file, key.to_owned()), (by_flag, format!("--{}", key.replace('_', "-")))] {
            let said = text(&output.stderr);
            let expect =
                format!("cannot listen on {taken}: the port is in use by another process; {named} changes the address");
            assert!(output.status.code() == Some(1) && said.contains(&expect), "{said}");
        }
    }
}

#[test]
fn a_configuration_that_cannot_be_used_is_refused_with_its_line() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("node.toml");
    std::fs::write(&file, "name = \"a\"\nkafka_lisen = \"127.0.0.1:0\"\n").unwrap();
    let output = muster(&["node", "--config", file.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(2));
    let expect = format!("error: {}:2: unknown key \"kafka_lisen\": did you mean \"kafka_listen\"?\n", file.display());
    assert_eq!(text(&output.stderr), expect);
    let missing = muster(&["node", "--config", "/nowhere/node.toml"]);
    assert_eq!(missing.status.code(), Some(1), "it may be there the next time");
}

#[test]
fn a_configuration_is_shown_as_it_was_read() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("node.toml");
    std::fs::write(&file, "name = \"a\"\ndata_dir = \"~/x\"\nkafka_listen = \"localhost:1\"\n[labels]\nzone = 1\n")
        .unwrap();
    let check = |more: &[&str]| {
        let output = muster(&[&["node", "--check", "--config", file.to_str().unwrap()], more].concat());
        assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
        text(&output.stdout)
    };
    let home = std::env::var("HOME").unwrap();
    let shown = check(&[]);
    let begins = format!("data_dir = \"{home}/x\"\nname = \"a\"\nlabels = {{ zone = \"1\" }}\n");
    assert!(shown.starts_with(&begins) && shown.contains("\nkafka_listen = \"127.0.0.1:1\"\n"), "{shown}");
    // What is shown is a configuration itself.
    std::fs::write(&file, &shown).unwrap();
    assert_eq!(check(&[]), shown);
    let json: serde_json::Value = serde_json::from_str(&check(&["-o", "json"])).unwrap();
    assert_eq!((&json["name"], &json["heartbeat_interval_ms"]), (&"a".into(), &150.into()));
    assert!(!Path::new(&home).join("x").exists() && !dir.path().join("muster-data").exists());
}

#[test]
fn an_unknown_log_level_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut up = Command::new(env!("CARGO_BIN_EXE_muster"));
    let output =
        up.args(["up", "--data-dir"]).arg(dir.path().join("data")).env("MUSTER_LOG", "warning").output().unwrap();
    let said = text(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(said.starts_with("error: MUSTER_LOG=warning: ") && said.contains("did you mean warn?"), "{said}");
}

#[test]
fn help_offers_no_flag_that_is_always_refused() {
    for (words, is_offered) in [(["vm", "create"], true), (["app", "deploy"], false), (["job", "create"], false)] {
        let help = std::process::Command::new(env!("CARGO_BIN_EXE_muster")).args(words).arg("--help").output().unwrap();
        assert_eq!(String::from_utf8_lossy(&help.stdout).contains("  --keep-root"), is_offered, "{words:?}");
    }
}
