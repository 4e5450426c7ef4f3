use super::*;

fn parse(text: &str) -> Result<Config, String> {
    Config::parse(text, Path::new("/etc/muster/node.toml")).map_err(|error| error.to_string())
}

/// The error without the file's name: it begins with the line.
fn refused(text: &str) -> String {
    let error = parse(text).expect_err(text);
    error.strip_prefix("/etc/muster/node.toml:").unwrap_or(&error).trim_start().to_owned()
}

/// What a flag makes of a value.
fn flag(key: &str, value: &str) -> Result<Config, String> {
    let mut config = Config::embedded("muster-data");
    setting(key).expect(key).set(&mut config, value).map(|()| config).map_err(|error| error.to_string())
}

const FILE: &str = "# Knoten\nname = \"node2\"\ndata_dir = \"data\"\nkernel = \"/boot/vmlinuz\"\nkafka_listen = \"10.0.0.2:9092\"\n\
    kafka_advertise = \"kafka.example.org:9092\"\npeers = [\"10.0.0.1:7401\", \"[::1]:7401\"]\nelection_timeout_ms = 2000\n\
    [labels]\nzone = \"a\"\n";

#[test]
fn a_whole_file_is_read() {
    let config = parse(FILE).unwrap();
    assert_eq!(config.name, "node2");
    assert_eq!(config.data_dir, Path::new("/etc/muster/data"));
    assert_eq!(config.kernel.as_deref(), Some(Path::new("/boot/vmlinuz")));
    assert_eq!(config.kafka_listen.to_string(), "10.0.0.2:9092");
    assert_eq!(config.kafka_advertise.as_deref(), Some("kafka.example.org:9092"));
    assert_eq!(config.api_listen.to_string(), "127.0.0.1:7400");
    let peers: Vec<SocketAddr> = config.peers.iter().flat_map(|peer| peer.addresses.clone()).collect();
    assert_eq!(peers, ["10.0.0.1:7401".parse().unwrap(), "[::1]:7401".parse().unwrap()]);
    assert_eq!(config.election_timeout, Millis(2_000));
    assert_eq!(config.labels.get("zone").map(String::as_str), Some("a"));
}

#[test]
fn every_setting_takes_its_example_and_shows_its_default() {
    for setting in SETTINGS {
        assert!(!setting.default().is_empty(), "{}", setting.key);
        // It stands for a token.
        if setting.key != "join" {
            let config = parse(&format!("{} = {}", setting.key, setting.example)).unwrap();
            let shown = config.shown().into_iter().find(|(key, _)| *key == setting.key).unwrap().1;
            assert_eq!(shown.to_string(), setting.example);
        }
    }
}

#[test]
fn a_file_is_read_however_an_editor_saved_it() {
    let expected = parse(FILE).unwrap();
    let utf16 = |unit: fn(u16) -> [u8; 2], text: &str| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
    let curly = FILE.replace("\"node2\"", "\u{201c}node2\u{201d}").replace("\"data\"", "\u{201e}data\u{201c}");
    let byte = |c| match c {
        '\u{201c}' => 0x93,
        '\u{201d}' => 0x94,
        '\u{201e}' => b'"',
        _ => u8::try_from(u32::from(c)).unwrap(),
    };
    let cp1252: Vec<u8> = curly.replace("Knoten", "B\u{fc}ro").chars().map(byte).collect();
    for (how, bytes) in [
        ("as it is", FILE.as_bytes().to_vec()),
        ("UTF-8 with a byte-order mark", format!("\u{feff}{FILE}").into_bytes()),
        ("UTF-16 LE", utf16(u16::to_le_bytes, &format!("\u{feff}{FILE}"))),
        ("UTF-16 BE", utf16(u16::to_be_bytes, &format!("\u{feff}{FILE}"))),
        ("UTF-16 LE without a mark", utf16(u16::to_le_bytes, FILE)),
        ("CRLF", FILE.replace('\n', "\r\n").into_bytes()),
        ("CR", FILE.replace('\n', "\r").into_bytes()),
        ("curly quotes", curly.clone().into_bytes()),
        ("one curly quote", FILE.replace("\"node2\"", "\"node2\u{201d}").into_bytes()),
        ("single curly quotes", FILE.replace("\"node2\"", "\u{2018}node2\u{2019}").into_bytes()),
        ("no-break spaces", FILE.replace(" = ", "\u{a0}=\u{202f}").into_bytes()),
        ("a no-break space in the value", FILE.replace("node2", "node2\u{a0}").into_bytes()),
        ("cp1252", cp1252),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.toml");
        std::fs::write(&path, bytes).unwrap();
        let data_dir = dir.path().join("data");
        assert_eq!(Config::from_file(&path), Ok(Config { data_dir, ..expected.clone() }), "{how}");
    }
}

#[test]
fn what_is_inside_a_string_stays() {
    let config =
        parse("name = \u{201c}a\u{201d}\n[labels]\nowner = \"Ann\u{2019}s \u{201c}team\u{201d}\" # \u{201c}\n")
            .unwrap();
    assert_eq!(config.labels["owner"], "Ann\u{2019}s \u{201c}team\u{201d}");
    let config = parse("[labels]\nrack = 7\nheight = 1.10\nspare = true\n").unwrap();
    let labels: Vec<&str> = config.labels.values().map(String::as_str).collect();
    assert_eq!(labels, ["1.10", "7", "true"]);
}

#[test]
fn mistakes_name_the_line_and_what_to_write() {
    for (text, expect) in [
        ("nam = \"x\"", "1: unknown key \"nam\": did you mean \"name\"?"),
        ("\nkafka-listen = \"x\"", "2: unknown key \"kafka-listen\": did you mean \"kafka_listen\"?"),
        ("name = 7", "1: the value of name must be in quotes, such as name = \"node1\""),
        ("name = node1 # here", "1: the value of name must be in quotes: name = \"node1\""),
        (
            "kafka_listen = 10.0.0.1:9092",
            "1: the value of kafka_listen must be in quotes: kafka_listen = \"10.0.0.1:9092\"",
        ),
        ("name = \"a\"\nname: \"b\"", "2: this is no setting: write KEY = VALUE, such as name = \"node1\""),
        ("name = ", "1: name has no value: write it after the \"=\", or remove the line"),
        ("name = \"a\"\nname = \"b\"", "2: \"name\" is there twice: keep one of them"),
        ("join = muster1_secret", "1: the value of join must be in quotes: join = \"muster1_...\""),
        ("name = \"a", "1: the quote that ends a text is missing"),
        ("name = \"a\", # b", "1: write one setting per line, with nothing after its value"),
        ("peers = [10.0.0.1:7401]", "1: text must be in quotes, such as \"node1\""),
        ("[node]\nname = \"a\"", "1: there is no part [node]: settings stand at the top, so remove this line"),
        (
            "\n\napi_listen = \"7400\"",
            "3: api_listen must be an address or a name, and a port, such as \"127.0.0.1:7400\"; it is \"7400\"",
        ),
        (
            "join = \"hello\"",
            "1: join: not a muster join token: it must start with \"muster1_\"; create one with `muster token create`",
        ),
        (
            "peers = [\n\"n1\"]",
            "2: peers must be an address or a name, and a port, such as [\"10.0.0.2:7401\"]; it is \"n1\"",
        ),
        ("peers = 7", "1: peers must be written like this: peers = [\"10.0.0.2:7401\"]"),
        ("labels = \"zone=a\"", "1: labels must be written like this: labels = { zone = \"a\" }"),
        ("[labels]\nzone = []", "2: the label zone must be a text, such as zone = \"a\""),
        (
            "kafka_advertise = \"host\"",
            "1: kafka_advertise must be HOST:PORT, such as \"kafka.example.org:9092\"; it is \"host\"",
        ),
        ("name = \"b\u{fffd}ro\"", "1: name: \"b\u{fffd}ro\" has letters that are not UTF-8: save the file as UTF-8"),
        (
            "node_lost_after = 10",
            "1: node_lost_after must be a duration with its unit, such as 30s, 10m or 2h; it is \"10\"",
        ),
    ] {
        assert_eq!(refused(text), expect, "{text:?}");
    }
    for broken in ["= 1", "\u{0}", "[labels", "{}", "name = \"a"] {
        assert!(refused(broken).starts_with("1: "), "{broken:?}: {}", refused(broken));
    }
    assert!(refused("colour = \"x\"").contains("the keys are data_dir, name"));
}

#[test]
fn a_setting_among_the_labels_is_refused() {
    let text = "name = \"node2\"\n\n[labels]\nzone = \"a\"\njoin = \"muster1_...\"\n";
    let expect = "5: join is a setting, but stands in [labels]: move this line up, above the line [labels]";
    assert_eq!(refused(text), expect);
    for setting in SETTINGS {
        let text = format!("[labels]\n{} = \"x\"", setting.key);
        assert!(refused(&text).starts_with(&format!("2: {} is a setting", setting.key)), "{text}");
    }
    // Labels of the first release, and whatever a flag says is a label.
    let config = parse("[labels]\npeer = \"b\"\nkafka-listen = \"x\"\n\"a=b\" = \"c\"").unwrap();
    assert_eq!(config.labels.len(), 3);
    assert_eq!(flag("labels", "name=x").unwrap().labels["name"], "x");
}

#[test]
fn heartbeats_fit_into_an_election_timeout() {
    let config = parse("heartbeat_interval_ms = \"500\"\nelection_timeout_ms = \"2s\"").unwrap();
    assert_eq!((config.heartbeat_interval, config.election_timeout), (Millis(500), Millis(2_000)));
    let config = parse("").unwrap();
    let defaults = (limits::HEARTBEAT_INTERVAL, limits::ELECTION_TIMEOUT_MIN);
    assert_eq!((config.heartbeat_interval, config.election_timeout), defaults);
    let refused_pace = refused("heartbeat_interval_ms = 300");
    assert_eq!(
        refused_pace,
        "election_timeout_ms 1000 is too short for a heartbeat every 300 ms: it must be at least 1200"
    );
    for (key, values) in
        [("heartbeat_interval_ms", ["0", "75", "550", "1s"]), ("election_timeout_ms", ["950", "1025", "5050", ""])]
    {
        for value in values {
            let refused = refused(&format!("{key} = \"{value}\""));
            assert!(refused.contains("a multiple of 50"), "{refused}");
        }
    }
}

#[test]
fn an_address_that_nobody_can_connect_to_is_refused() {
    for every in ["0.0.0.0", "[::]"] {
        let told = refused(&format!("kafka_listen = \"{every}:9092\""));
        let says = format!(
            "kafka_listen {every}:9092 listens on every address of this host, but Kafka clients must be told one: set \
             kafka_advertise to HOST:PORT, such as 192.168.1.10:9092"
        );
        assert_eq!(told, says);
        let told = refused(&format!("api_listen = \"{every}:7400\""));
        assert!(told.contains("set api_advertise to HOST:PORT"), "{told}");
        let told = refused(&format!("peer_listen = \"{every}:7401\""));
        assert!(told.contains("such as 192.168.1.10:7401"), "{told}");
        let told = refused(&format!("kafka_advertise = \"{every}:9092\""));
        assert!(told.contains(&format!("{every} stands for every address")), "{told}");
        assert!(parse(&format!("kafka_listen = \"{every}:9092\"\nkafka_advertise = \"k.example.org:9092\"")).is_ok());
        let by_flag = flag("kafka_listen", &format!("{every}:9092")).unwrap().check().unwrap_err().to_string();
        assert!(by_flag.starts_with("--kafka-listen") && by_flag.contains("set --kafka-advertise to"), "{by_flag}");
    }
    assert!(parse("kafka_listen = \"10.0.0.1:9092\"").is_ok());
    let by_flag = flag("kafka_advertise", "host").unwrap_err();
    assert_eq!(by_flag, "--kafka-advertise must be HOST:PORT, such as kafka.example.org:9092; it is \"host\"");
}

#[test]
fn a_relay_is_named_by_scheme_host_and_port() {
    let told = |url: &str| parse(&format!("relay_url = \"{url}\"")).map(|config| config.relay);
    for url in ["https://relay.example.org", "https://relay.example.org:8443/", "http://10.0.0.9:3340", "http://[::1]"]
    {
        assert_eq!(told(url), Ok(Some(url.to_owned())));
    }
    assert_eq!(parse("").unwrap().relay, None);
    for url in [
        "relay.example.org",
        "",
        "https://",
        "wss://relay.example.org",
        "https://relay.example.org/relay",
        "https://a:b@c",
    ] {
        let refused = told(url).unwrap_err();
        assert!(
            refused.starts_with(&format!("/etc/muster/node.toml:1: relay_url: relay \"{url}\" is not")),
            "{refused}"
        );
    }
}

#[test]
fn host_names_become_node_names() {
    let hosts =
        [("Box_7.example.org", "box-7"), ("", "node"), ("--", "node"), ("a", "a"), ("42.example.org", "node42")];
    for (host, expect) in hosts {
        assert_eq!(host_label(host), expect);
        assert_eq!(flag("name", expect).unwrap().name, expect);
    }
    for long in ["a".repeat(99), "7".repeat(99), format!("{}-b", "a".repeat(62))] {
        let label = host_label(&long);
        assert_eq!(flag("name", &label).unwrap().name, label, "{long}");
    }
    assert!(flag("name", "42").unwrap_err().contains("would be taken for a node's id"));
}
