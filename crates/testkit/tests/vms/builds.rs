//! Builds with the real BuildKit, and the example project.

use anyhow::{Result, ensure};
use testkit::builds::{self, FIVE_STEPS};
use testkit::{Cluster, Shell, Start};

use crate::witness::{PATIENCE, isolated};

const STAGES: &str = r#"FROM busybox AS first
ARG GIVEN KEPT=default
COPY . /context
RUN --mount=type=secret,id=key <<END
cat /run/secrets/key
echo $GIVEN $KEPT $(wc -c </run/secrets/key) $(cd /context; find . -type f | sort) >/result
END
FROM busybox AS second
COPY --from=first /result /
CMD ["cat", "/result"]
FROM second
RUN echo the compiler objects; exit 3
"#;
/// It has the images of the other registry, for the user `me` with the password `secret`.
const PRIVATE_REGISTRY: &str = r#"
    echo 'me:$2a$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW' >htpasswd
    printf '[registry."192.0.2.1:5001"]\nhttp = true\n' >>mirror.toml
    sed 's/5000"}/5001"}, auth: {htpasswd: {realm: test, path: htpasswd}}/' registry.yaml >private.yaml
    exec docker-registry serve private.yaml"#;
const NOTHING_IS_LEFT: &str = "muster vm list | grep 'no VMs'; ! muster image inspect bad";

#[test]
#[ignore = "part of the vms suite"]
fn builds_use_their_own_cache_and_keep_secrets() -> Result<()> {
    isolated("builds", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let (_registry, shell) = builds::prepare(&Shell::new(folder, &cluster.nodes[0]))?;
        shell.run("mkdir -p five stages/recipes; echo 1 >five/first; echo 1 >five/last")?;
        std::fs::write(folder.path().join("five/Dockerfile"), format!("\u{feff}{}", FIVE_STEPS.replace('\n', "\r\n")))?;
        let show = |image: &str| shell.run(&format!("muster run -n {image} -- cat /app/random /app/last"));
        shell.says("muster image build five five", "image five is built")?;
        let first = show("five")?;
        shell.says("cp -r five copy; MUSTER_BUILDER=none muster image build five copy", "is up to date")?;
        // The file keeps its size and time. The second build waits for the cache.
        shell.run("cp -p five/last old; echo 2 >five/last; touch -r old five/last")?;
        shell.says(
            "muster image build five five & muster image build five:old copy; wait $!",
            "another build is using",
        )?;
        ensure!(show("five")? == first.replace("\n1", "\n2") && show("five:old")? == first, "the cache was not used");
        shell.run("muster image build other copy")?;
        ensure!(show("other")? != first, "another project has used the cache");

        let _private = shell.start("private", PRIVATE_REGISTRY)?;
        shell.soon_says(
            "skopeo login --authfile config.json --tls-verify=false -u me -p secret 192.0.2.1:5001",
            "Succeeded",
        )?;
        let private = "echo FROM 192.0.2.1:5001/library/busybox >copy/Dockerfile; muster image build other copy";
        shell.says(private, "image other is built")?;

        std::fs::write(folder.path().join("stages/Dockerfile"), STAGES)?;
        shell.run(r"cd stages; printf '*\n!*/*.txt\n' >.dockerignore; touch a.txt recipes/cake.txt recipes/b.md; echo open-sesame >recipes/key.txt")?;
        let build = "muster image build five stages --secret id=key,src=stages/recipes/key.txt --build-arg GIVEN=a,b --build-arg KEPT";
        let failed = shell.run(&format!("! {build}"))?;
        for part in ["(hidden)", "the compiler objects", ">>> RUN echo", "exit code: 3"] {
            ensure!(failed.contains(part) && !failed.contains("open-sesame"), "no {part}: {failed}");
        }
        show("five")?;
        shell.says(&format!("{build} --target second; muster run -n five"), "a,b default 12 ./recipes/cake.txt\n")?;
        shell.says(
            "tar -cS --ignore-failed-read node1 2>/dev/null | grep -ac open-sesame | sed s/^/found=/ || true",
            "found=0",
        )?;
        shell.says("muster backup create --store $PWD/store --output json", "\"volumes\":0")
    })
}

/// The same images with a self-signed certificate, under a name that only the proxy knows.
const HIDDEN_REGISTRY: &str = r#"
    sed 's/5000"}/5002", tls: {certificate: web.pem, key: web.key}}/' registry.yaml >hidden.yaml
    exec docker-registry serve hidden.yaml"#;

#[test]
#[ignore = "part of the vms suite, needs root"]
fn a_build_has_the_nodes_proxy_and_authorities() -> Result<()> {
    isolated("proxied-build", |folder| {
        let mut cluster = Cluster::prepare(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=web -addext subjectAltName=DNS:registry.test -keyout web.key -out web.pem")?;
        cluster.nodes[0]
            .environment
            .push(("SSL_CERT_FILE".into(), folder.path().join("web.pem").display().to_string()));
        cluster.nodes[0].arguments.push("--proxy=http://ann:open-sesame@192.0.2.1:3128".into());
        cluster.form()?;
        let (_registry, shell) = builds::prepare(&shell)?;
        let _hidden = shell.start("hidden", HIDDEN_REGISTRY)?;
        let _proxy = testkit::squid::serve(&shell, "192.0.2.1:3128", "192.0.2.1 registry.test")?;
        shell.run("mkdir app; printf 'FROM registry.test:5002/library/busybox\\nRUN echo step: $https_proxy\\n' >app/Dockerfile")?;
        shell.says("muster image build app app", "step: http://(hidden)@192.0.2.1:3128")?;
        shell.run("! muster image inspect app -o json | grep open-sesame").map(drop)
    })
}

#[test]
#[ignore = "part of the vms suite"]
fn a_build_that_goes_wrong_leaves_nothing() -> Result<()> {
    isolated("bad-builds", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let (_registry, shell) = builds::prepare(&Shell::new(folder, &cluster.nodes[0]))?;
        let shell = shell.with(r#"build() { printf 'FROM busybox\nRUN %s\n' "$1" >bad/Dockerfile; shift; exec "$MUSTER_BIN" image build bad bad --project bad "$@"; }"#);
        shell.run("mkdir bad; muster volume create bad-build-cache --project bad --cache --size 64M --node node3")?;
        for (before, arguments, error) in [
            ("truncate -s 10G bad/it", "true", "more than 4 GiB"),
            ("ln -s ../mirror.toml bad/it", "true", "outside the project"),
            ("true", "'cat /dev/zero >/fill'", "its disk was full"),
            ("true", "'sleep 9999' --build-timeout 20s", "did not end within"),
        ] {
            shell.says(&format!("rm -f bad/it; {before}; ! (build {arguments})"), error)?;
            shell.run(NOTHING_IS_LEFT)?;
        }
        let endless = || {
            shell.run("rm -f output")?;
            let build = shell.start("build", "echo $$ >pid; build 'echo step $((6 * 7)); sleep 9999' >output 2>&1")?;
            shell.soon_says("cat output", "step 42").map(|()| build)
        };
        for signal in ["INT", "KILL"] {
            let _build = endless()?;
            shell.run(&format!("kill -{signal} $(cat pid)"))?;
            shell.soon_says(NOTHING_IS_LEFT, "no VMs")?;
        }
        let _build = endless()?;
        cluster.nodes[2].kill()?;
        shell.soon_says("cat output", "its node has stopped answering")?;
        shell.says("(build true); muster image delete bad", "without the cache")?;
        cluster.nodes[2].start(&Start::Up)?;
        cluster.wait_ready(PATIENCE)?;
        shell.soon_says(NOTHING_IS_LEFT, "no VMs")?;
        shell.says("build true", "image bad is built")
    })
}

#[test]
#[ignore = "part of the vms suite"]
fn a_million_files_are_refused_before_a_vm_starts() {
    testkit::Folder::scenario("million", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run("mkdir bad; cd bad; echo FROM busybox >Dockerfile; touch $(seq 0 99)")?;
        let file = |number: u32| folder.path().join(format!("bad/{number}"));
        (100..1_000_000).try_for_each(|number| std::fs::hard_link(file(number % 100), file(number)))?;
        shell.fails("(ulimit -t 20; muster image build bad bad)", "more than 200,000 files")?;
        shell.run(NOTHING_IS_LEFT).map(drop)
    });
}

/// It follows docs/guides/compose.md.
#[test]
#[ignore = "part of the vms suite"]
fn the_example_project_runs() -> Result<()> {
    isolated("example", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let (_registry, shell) = builds::prepare(&Shell::new(folder, &cluster.nodes[0]))?;
        shell.run(&format!(
            "cp -r '{}/../../examples/shop' .; push python:3.15-slim
             for image in nginx:1.27 postgres:17; do push $image; muster image pull --insecure 192.0.2.1:5000/library/$image --name $image; done",
            env!("CARGO_MANIFEST_DIR")
        ))?;
        let shell = shell.with("cd shop; export POSTGRES_PASSWORD=choose-one");
        shell.run("muster topic create shop-orders; muster apply --yes --wait")?;
        shell.soon_says("muster app list", "sleeping")?;
        shell.says("muster apply", "nothing to change")?;
        shell.says("curl -s -d tea 127.0.0.1:8080", "ordered")?;
        shell.soon_says("curl -s 127.0.0.1:8080", "tea")?;
        shell.says("muster app inspect shop-worker", "a record in topic shop-orders woke it")?;

        shell.says("echo '-- a change' >>schema/orders.sql; cp web/Dockerfile ..; echo NONSENSE >>web/Dockerfile; ! muster apply --yes", "unknown instruction")?;
        shell.says("muster app inspect shop-db --output json | grep -c '\"revision\": 2' || true", "0")?;
        shell.says("cp ../Dockerfile web; muster apply --yes --wait; curl -s 127.0.0.1:8080", "\ntea")?;
        shell.says("muster project delete shop", "volume shop-dir-data is kept")
    })
}
