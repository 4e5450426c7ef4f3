//! Compose files, and the manifests or refusals that they become.

use super::variables::Variables;

fn translate(text: &str, files: &[(&str, &str)]) -> String {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in files {
        std::fs::write(folder.path().join(name), content).unwrap();
    }
    let environment = [("SHELL_WINS".to_owned(), "shell".to_owned())].into();
    match super::translate(&format!("name: My_Shop\n{text}"), &folder.path().join("compose.yaml"), environment, &|_| {
        false
    }) {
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
