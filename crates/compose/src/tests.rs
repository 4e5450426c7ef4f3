//! Compose files, and the manifests or refusals that they become.

use super::variables::Variables;

fn translate(text: &str, files: &[(&str, &str)]) -> String {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in files {
        std::fs::write(folder.path().join(name), content).unwrap();
    }
    let environment = [("SHELL_WINS".to_owned(), "shell".to_owned())].into();
    match super::translate(
        &format!("name: My_Shop\n{text}"),
        &folder.path().join("compose.yaml"),
        environment,
        &|_| false,
        &|| true,
    ) {
        Ok(translated) => translated.map(|it| it.text + &it.notes.join("\n")).unwrap(),
        Err(error) => error.hint.unwrap_or(error.message),
    }
}

#[track_caller]
fn assert_in_order(text: &str, parts: &[&str]) {
    let mut rest = text;
    for part in parts {
        rest = rest.split_once(part).unwrap_or_else(|| panic!("no {part} in its place:\n{text}")).1;
    }
}

#[test]
fn variables_expand_as_the_specification_says() {
    let variables = Variables::new([("A".into(), "a".into()), ("E".into(), String::new())].into());
    for (text, expected) in [
        ("$A ${A}b $Ab", "a ab "),
        ("$$A $$$A $ $1 $(x) a$", "$A $a $ $1 $(x) a$"),
        ("${E:-d} ${E-d} ${U-d}", "d  d"),
        ("${A:+r} ${E:+r} ${E+r}", "r  r"),
        ("${U:-${V:-{$A}}}", "{a}"),
        ("${A:-${U?}}", "a"),
    ] {
        assert_eq!(variables.expand(text).unwrap(), expected);
    }
    for text in ["${", "${}", "${A/a/b}", "${Aä}", "${E:?}", &("${U:-".repeat(99) + &"}".repeat(99))] {
        assert!(variables.expand(text).is_err(), "{text}");
    }
}

#[test]
fn env_files_from_windows_have_quotes_and_references() {
    let env = "\u{feff}A=1 # one\r\nexport B='$A #'\r\nC=\"$A\\t\\$\r\nD\" # two lines\r\nE=old\r\n";
    let service = r"services: {web: {image: nginx, env_file: .\web.env, environment: [E=$TAG, SHELL_WINS, UNSET]}}";
    let manifest = translate(service, &[("web.env", env), (".env", "TAG=new\r\nSHELL_WINS=file")]);
    assert_in_order(&manifest, &[r#"["A=1","B=$A #","C=1\t$\nD","E=new","SHELL_WINS=shell"]"#, "nginx:latest"]);
    let doubling = "A=x\n".to_owned() + &"A=$A$A\n".repeat(60);
    assert_in_order(&translate(service, &[(".env", &doubling)]), &["too much text"]);
}

#[test]
fn services_become_apps_in_the_order_of_their_needs() {
    let file = r#"services:
  a_web:
    image: web:1
    entrypoint: [tini, --]
    command: "serve 'a b' #c"
    ports: ["8000-8001:80-81", "::1:53:53/udp", {target: 9, published: 99}, 7]
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {replicas: 2, resources: {limits: {cpus: 1.5, memory: 1g}}}
    healthcheck: {test: [CMD, curl, a b]}
    secrets: [db_key]
    x-muster: {role: none}
  migrate: {image: "web:1", volumes: ["data:/d"], read_only: true}
  debug: {build: ., profiles: [debug]}
volumes: {data: }
secrets: {db_key: {file: key}}"#;
    assert_in_order(
        &translate(file, &[("key", "abc")]),
        &[
            "my-shop-data",
            "my-shop-db-key",
            "YWJj",
            "my-shop-migrate",
            "never",
            "my-shop-data:/d",
            "my-shop-a-web",
            r#""after": ["my-shop-migrate"]"#,
            r#""alias": ["a_web"]"#,
            r##"["--","serve","a b","#c"]"##,
            "150",
            "tini",
            "curl 'a b'",
            "1104",
            r#"["0.0.0.0:8000:80","0.0.0.0:8001:81","[::1]:53:53/udp","0.0.0.0:99:9"]"#,
            r#""replicas": "2""#,
            r#""role": "none""#,
            "my-shop-db-key:db_key",
            "line 7: `services.a_web.ports` names no port",
            "line 13: `services.migrate.read_only` is ignored",
        ],
    );
}

#[test]
fn all_refusals_name_their_key_and_line() {
    let file = "services:\n  a:\n    build: .\n    volumes:\n    - ./data:/data\n    - C:\\a:/a\n    enviroment: []\n    ports: [1-3:1-2]";
    assert_in_order(
        &translate(file, &[]),
        &[
            "line 4: `services.a.build`",
            "muster image import",
            "line 6: `services.a.volumes`",
            "`data:/data`",
            "line 7:",
            "line 8:",
            "`environment`",
            "line 9:",
        ],
    );
    assert_in_order(
        &translate("services: {a: {depends_on: [b]}, b: {depends_on: [a]}}", &[]),
        &["depend on each other"],
    );
    assert_in_order(&translate("services: {a_b: {image: x}, a-b: {image: x}}", &[]), &["rename one"]);
    assert_in_order(&translate("services: {a: {image: x, mem_limit: 96}}", &[]), &["at least 6m"]);
    assert_in_order(&translate("service: {a: {image: x}}", &[]), &["`services`"]);
    let misspelled = "services: {a: {image: x}, b: {image: x, depends_on: {a: {condition: healthy}}}}";
    assert_in_order(&translate(misspelled, &[]), &["must be one of service_started"]);
}

#[test]
fn ports_that_docker_keeps_private_stay_so() {
    let binding = "{default: {driver_opts: {com.docker.network.bridge.host_binding_ipv4: 10.0.0.1}}}";
    for (service, networks, published) in [
        ("", "{}", r#"["0.0.0.0:1:2","10.0.0.2:3:4"]"#),
        ("", binding, r#"["10.0.0.1:1:2","10.0.0.2:3:4"]"#),
        ("networks: [back]", "{back: {internal: true}}", r#"["127.0.0.1:1:2","127.0.0.1:3:4"]"#),
        ("networks: [back, default]", "{back: {internal: true}}", r#"["0.0.0.0:1:2","10.0.0.2:3:4"]"#),
        ("network_mode: none", "{}", r#"["127.0.0.1:1:2","127.0.0.1:3:4"]"#),
    ] {
        let file =
            format!("services: {{db: {{image: x, ports: ['1:2', '10.0.0.2:3:4'], {service}}}}}\nnetworks: {networks}");
        assert_in_order(&translate(&file, &[]), &[published]);
    }
}

#[test]
fn what_is_not_followed_gets_a_note() {
    for (service, note) in [
        (
            "networks: [bakend]",
            "names bakend, which is not under the file's `networks` and so restricts nothing; did you mean `backend`",
        ),
        ("networks: [backend]", "`networks.backend.internl` is not known and has no effect; did you mean `internal`"),
        ("deploy: {update_config: {order: stop_first}}", "is stop_first, which is not known"),
        ("deploy: {resources: {limit: {memory: 8g}}}", "did you mean `limits`"),
        ("volumes: ['data:/d:readonly']", "has the mode readonly"),
        ("depends_on: {b: {conditon: service_healthy}}", "did you mean `condition`"),
        ("depends_on: {b: {restart: true}}", "does not restart this one"),
        ("expose: [99999]", "is no port"),
        ("links: [b]", "add that to `depends_on`"),
        ("restart: 'on-failure:3'", "has a number of attempts"),
        ("command: []", "the image's command is used"),
        ("healthcheck: {test: x, start_interval: 1s}", "start_interval` is ignored"),
        ("pull_refresh_after: 1d", "pull_refresh_after` is ignored"),
    ] {
        let file = format!(
            "services: {{a: {{image: x, {service}}}, b: {{image: x}}}}\nnetworks: {{backend: {{internl: true}}}}\nvolumes: {{data: }}"
        );
        assert_in_order(&translate(&file, &[]), &["my-shop-a", note]);
    }
}

#[test]
fn env_files_see_earlier_ones_and_the_environment() {
    let file =
        "services: {web: {image: x, env_file: [a.env, b.env], environment: {HOST: db}, expose: [53/udp, 81-82]}}";
    let manifest = translate(file, &[("a.env", "KEY=sesame"), ("b.env", "URL=${KEY}@${HOST}")]);
    assert_in_order(&manifest, &["URL=sesame@db", r#""expected_port": 81"#]);
}
