//! Compose files, and the manifests or refusals that they become.

use super::Request;
use super::variables::Variables;

/// A cluster with these images, volumes, apps and mounts. Every image declares `/data` as `VOLUME`.
pub(crate) struct Having(pub &'static [&'static str]);

impl crate::Cluster for Having {
    fn is_at_version_5(&self) -> bool {
        true
    }

    fn image_volumes(&self, image: &str) -> Option<Vec<String>> {
        self.0.contains(&image).then(|| vec!["/data".to_owned()])
    }

    fn has_volume(&self, name: &str) -> bool {
        self.0.contains(&name)
    }

    fn app_volumes(&self, app: &str) -> Option<Vec<String>> {
        self.0.contains(&app).then(|| self.0.iter().filter(|it| it.contains(":/")).map(ToString::to_string).collect())
    }

    fn apps_of(&self, project: &str) -> Vec<String> {
        self.0.iter().filter(|name| name.starts_with(project)).map(ToString::to_string).collect()
    }
}

pub(crate) fn write_files(folder: &std::path::Path, files: &[(&str, &str)]) {
    for (name, content) in files {
        std::fs::create_dir_all(folder.join(name).parent().unwrap()).unwrap();
        std::fs::write(folder.join(name), content).unwrap();
    }
}

fn translate(text: &str, files: &[(&str, &str)]) -> String {
    translate_for(&Having(&[]), Request::default(), text, files)
}

/// The manifest with its notes and choices, or the refusal.
fn translate_for(cluster: &Having, mut request: Request, text: &str, files: &[(&str, &str)]) -> String {
    let folder = tempfile::tempdir().unwrap();
    write_files(folder.path(), files);
    request.environment = [("SHELL_WINS".to_owned(), "shell".to_owned())].into();
    request.files = vec![(folder.path().join("compose.yaml"), format!("name: My_Shop\n{text}"))];
    match super::translate(&request, cluster) {
        Ok(it) => {
            [vec![it.text], it.notes, it.choices.into_iter().map(|choice| choice.text).collect()].concat().join("\n")
        }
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
    let file = "services:\n  a:\n    build: git@a:b\n    volumes:\n    - ./data:/data:ro\n    - C:\\a:/a\n    enviroment: []\n    ports: [1-3:1-2]";
    assert_in_order(
        &translate(file, &[]),
        &[
            "line 4: `services.a.build`",
            "clone that repository",
            "line 6: `services.a.volumes`",
            "does not exist",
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

#[test]
fn each_folder_has_its_fate() {
    let files = [("conf/a", "1"), ("empty/.gitkeep", "")];
    let with = |mount| format!("services: {{a: {{image: x, volumes: ['{mount}']}}}}");
    for (mount, expected) in [
        ("./conf:/c:ro", &[r#""folder": ["my-shop-dir-conf:/c"]"#][..]),
        ("./x/../conf/:/c", &["my-shop-dir-conf.first:/c", "my-shop-dir-conf:/c:nocopy", "gets its files once"]),
        ("./empty:/c", &["begins empty"]),
        ("./db/data:/c", &["my-shop-dir-db-data:/c"]),
        ("./db-data:/c", &["my-shop-dir-db-data-4c9143:/c"]),
        ("./conf.d:/conf.d", &["begins empty"]),
        ("./app.conf:/app.conf", &["does not exist"]),
        ("../elsewhere:/c", &["--host-paths volumes"]),
        ("/proc:/c", &["no VM reaches"]),
    ] {
        assert_in_order(&translate(&with(mount), &files), expected);
    }
    let request = Request { takes_host_paths: true, ..Request::default() };
    assert_in_order(
        &translate_for(&Having(&[]), request, &with("/no/such:/c"), &[]),
        &["folder /no/such, and begins empty"],
    );
    let later = translate_for(&Having(&["my-shop-dir-conf"]), Request::default(), &with("./conf:/c"), &files);
    assert!(later.contains("are not copied") && !later.contains(".first"), "{later}");
    let shared = "services: {a: {image: x, volumes: ['./conf:/c']}, b: {image: x, volumes: ['./conf:/c:ro']}}";
    assert_in_order(&translate(shared, &files), &["cannot be shared"]);
}

#[test]
fn an_images_volume_is_kept_or_the_plan_says_why_not() {
    let plan = |cluster, more| {
        translate_for(&Having(cluster), Request::default(), &format!("services: {{a: {{image: db, {more}}}}}"), &[])
    };
    assert_in_order(&plan(&["db"], ""), &["my-shop-a-image-data:/data", "declares /data as VOLUME"]);
    assert_in_order(&plan(&["db"], "scale: 2"), &["several replicas"]);
    assert_in_order(&plan(&["db", "my-shop-a"], ""), &["has run without it"]);
    let updated = plan(&["db", "my-shop-a", "my-shop-a-image-old:/old", "gone:/gone"], "");
    assert_in_order(&updated, &[r#"["my-shop-a-image-data:/data","my-shop-a-image-old:/old"]"#, "data of volume gone"]);
    for covered in ["volumes: ['./d:/data/']", "tmpfs: /data"] {
        assert!(!plan(&["db"], covered).contains("VOLUME"), "{covered}");
    }
}

#[test]
fn an_images_volume_with_data_stays_below_a_new_mount() {
    let file = "services: {a: {image: db, volumes: ['./d:/srv']}}";
    let plan =
        translate_for(&Having(&["db", "my-shop-a", "my-shop-a-image-srv-db:/srv/db"]), Request::default(), file, &[]);
    assert_in_order(&plan, &["my-shop-dir-d:/srv", "my-shop-a-image-srv-db:/srv/db"]);
}

#[test]
fn an_included_env_file_with_a_secret_is_in_no_context() {
    let folder = tempfile::tempdir().unwrap();
    let included = "services: {a: {build: {context: ., secrets: [key]}}}\nsecrets: {key: {environment: KEY}}";
    write_files(
        folder.path(),
        &[("a.yaml", included), ("Dockerfile", "FROM x"), ("keys.env", "KEY=sesame"), (".env", "A=1")],
    );
    let text = "name: shop\ninclude: [{path: a.yaml, env_file: keys.env}]".to_owned();
    let request = Request { files: vec![(folder.path().join("compose.yaml"), text)], ..Request::default() };
    let image = super::translate(&request, &Having(&[])).unwrap().images.into_values().next().unwrap();
    let crate::ImageOrigin::Build(build) = image.origin else { panic!("it is no build") };
    assert_eq!(build.secret_files, [folder.path().join("keys.env")]);
}

#[test]
fn pruning_spares_a_service_whose_profile_is_not_chosen() {
    let file = "services: {a: {image: x}, debug: {image: x, profiles: [debug]}}";
    let plan = |prunes| {
        translate_for(&Having(&["my-shop-debug", "my-shop-old"]), Request { prunes, ..Request::default() }, file, &[])
    };
    assert_in_order(&plan(false), &["my-shop-old, which keeps running"]);
    assert_in_order(&plan(true), &["my-shop-old", "absent"]);
    assert!(!plan(true).contains("debug") && !plan(false).contains("absent"));
}

#[test]
fn mistakes_in_other_files_name_those() {
    let files = [
        ("sub/a.yaml", "services:\n  a: {image: x, port: 1}"),
        ("b.yaml", "services: {a: {image: y}}"),
        ("loop.yaml", "include: [loop.yaml]"),
    ];
    for (file, expected) in [
        ("include: [sub/a.yaml]", "line 2 of ./sub/a.yaml: `services.a.port`"),
        ("include: [sub/a.yaml, b.yaml]", "is also in line 2 of ./sub/a.yaml"),
        ("include: [loop.yaml]", "leads in a circle"),
        ("include: [none.yaml]", "cannot read ./none.yaml"),
        ("services: {a: {extends: b}, b: {extends: a}}", "leads in a circle"),
        ("services: {a: {extends: {file: b.yaml, service: c}}}", "names c, which is no service"),
    ] {
        assert_in_order(&translate(file, &files), &[expected]);
    }
}
