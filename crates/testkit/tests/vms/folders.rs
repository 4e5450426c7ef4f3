//! The folders of a Compose project, through updates, rollbacks, crashes and a restore.

use testkit::{Cluster, Folder, Shell, guest_image};

const FILE: &str = r#"name: shop
x-box: &box {image: box, mem_limit: 64m, init: true, command: sleep 9999}
services:
  web:
    <<: *box
    user: app
    extra_hosts: ["old.test:192.0.2.7"]
    volumes: [./site:/site:ro, ./one:/site/one:ro, /site/cache, ./data:/data, ./empty:/home]
  other: *box
"#;
/// The image declares `/state` as `VOLUME`. A site's `manifest.json` must not be taken for that of `docker save`.
const PREPARE: &str = "
    umoci init --layout layout; umoci new --image layout:box; tar -C busybox-root -cf base.tar .
    umoci raw add-layer --image layout:box base.tar; umoci config --image layout:box --config.volume /state/
    muster image import box layout
    mkdir -p shop/site shop/data/sub; cd shop; echo v1 >site/page; chmod 600 site/page; echo '{}' >site/manifest.json
    echo one >one; echo first >data/sub/file";
const IN_WEB: &str = r#"web() { muster vm exec -n shop-web -- sh -c "$1"; }"#;
const SHOW: &str = "web 'echo $(cat /site/page /site/one /data/sub/file /state/file; ls -A /home; ls -A /site)'";

#[test]
#[ignore = "part of the vms suite"]
fn folders_travel_with_revisions_and_data_is_never_overwritten() {
    Folder::scenario("folders", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let _ = guest_image::busybox(folder);
        let shell = Shell::new(folder, &cluster.nodes[0]).with(IN_WEB);
        shell.run(PREPARE)?;
        std::fs::write(folder.path().join("shop/compose.yaml"), FILE)?;
        let shell = shell.with("cd shop");
        let shows = |page| shell.says(SHOW, &format!("{page} one written kept cache manifest.json one page\n"));
        shell.says("muster diff; ! muster image inspect shop-dir-site", "the read-only folder ./site (2 files")?;
        shell.says("muster apply --yes --wait", "declares /state as VOLUME")?;
        shell.says("web 'cat /data/sub/file; grep old.test /etc/hosts'", "first\n192.0.2.7")?;
        shell.run("web 'echo written >/data/sub/file && echo kept >/state/file && touch /site/cache/a'")?;
        shell.fails("web 'echo x >/site/page'", "Read-only")?;
        shows("v1")?;
        shell.says("cp -r . ../checkout; cd ../checkout; rm -r data; muster apply", "nothing to change")?;
        shell.says("muster export | muster diff -f -", "nothing to change")?;

        shell
            .says("echo v2 >site/page; echo local >data/sub/file; muster apply --yes --wait", "is never overwritten")?;
        shows("v2")?;
        shell.run("muster app rollback shop-web --wait")?;
        shows("v1")?;

        shell.says("sed -i /other:/d compose.yaml; muster diff", "--prune removes it")?;
        shell.says(
            "muster backup create --store ${PWD%/*}/store; muster apply --prune --yes --wait",
            "app shop-other is deleted",
        )?;
        shell.says("muster volume create shop-own; muster project list", "shop-other-image-state")?;
        shell.says(
            "muster project delete shop --volumes; muster volume inspect shop-own; muster project list",
            "no projects",
        )?;
        shell.run(
            "muster backup restore latest --store ${PWD%/*}/store --app shop-web; muster app scale shop-web 1 --wait",
        )?;
        shows("v1")?;
        shell.says("muster project delete shop; muster project list", "shop-dir-data")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn filling_a_volume_continues_after_an_interruption() {
    Folder::scenario("folder-filling", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run("mkdir data; echo a >data/a; echo b >data/b")?;
        // These are the states in which a crash can leave a volume.
        for (name, state) in [
            ("copying", "mkdir -p lost+found/muster-copy; touch lost+found/muster-copy/a"),
            ("moving", "mkdir -p lost+found/muster-complete; echo a >a; echo b >lost+found/muster-complete/b"),
        ] {
            let run = format!("muster run -n minimal -v {name}:/data -w /data");
            shell.run(&format!("muster volume create {name}; {run} -- sh -c '{state}'"))?;
            shell.says(&format!("{run} --folder ./data:/data -- sh -c 'echo $(ls -A; cat *)'"), "a b a b\n")?;
        }
        // A copy that a full volume cuts short is begun again.
        let run = "muster run -n minimal -v small:/data --folder ./data:/data -- md5sum /data/large";
        let sum = shell.run("muster volume create small --size 16M >/dev/null; head -c 20M /dev/urandom >data/large; md5sum <data/large")?;
        shell.fails(run, "No space left")?;
        shell.says(&format!("muster volume grow small --size 64M; {run}"), &sum[..32])?;
        let most = "for n in $(seq 8); do muster volume create v$n >&2; echo -v v$n:/v$n --folder ./data:/f$n; done";
        let image = guest_image::busybox(folder);
        shell.says(
            &format!("muster run -n {} $({most}) -- sh -c 'echo $(cat /f?/a)'", image.display()),
            "a a a a a a a a",
        )
    });
}
