//! What images take for granted under Docker.

use anyhow::ensure;
use testkit::{Cluster, Folder, Shell, guest_image};

/// Packs the folder `busybox-root` as `docker save` would.
const IMAGE: &str = r#"mkdir -p saved busybox-root/data/deep; echo shipped >busybox-root/data/deep/file; ln -s deep/file busybox-root/data/link
    head -c 30000000 /dev/urandom >busybox-root/home/large
    tar -C busybox-root --owner 70 --group 70 -cf saved/layer.tar .; cd saved
    echo '{"architecture": "amd64", "os": "linux", "rootfs": {"diff_ids": ["sha256:'$(sha256sum layer.tar | cut -c-64)'"]},
        "config": {"Healthcheck": {"Test": ["CMD", "test", "!", "-e", "/tmp/is ill"], "Interval": 300000000}}}' >config.json
    echo '[{"Config": "config.json", "Layers": ["layer.tar"]}]' >manifest.json
    tar -cf ../box.tar *; muster image import box ../box.tar"#;

fn with_image(name: &str, test: impl FnOnce(&Shell) -> anyhow::Result<()>) {
    Folder::scenario(name, |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        ensure!(guest_image::busybox(folder).is_dir());
        shell.run(IMAGE)?;
        test(&shell)
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn the_images_check_decides_health_but_ends_nothing() {
    with_image("image-health", |shell| {
        shell.run("muster vm create web --image box -- sleep 999; muster vm wait web --until healthy")?;
        shell.run("muster vm exec web -- touch '/tmp/is ill'")?;
        shell.soon_says("muster vm list", "unhealthy")?;
        // The file would be gone after a restart.
        shell.run("muster vm exec web -- rm '/tmp/is ill'; muster vm wait web --until healthy")?;
        shell
            .run("muster vm update web --health-cmd none --wait; ! muster vm inspect web | grep -E 'healthy|is ill'")?;
        Ok(())
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_new_volume_gets_the_images_files_once_and_completely() {
    with_image("volume-seed", |shell| {
        shell.run("muster volume create data --size 16M; muster volume create home --size 16M")?;
        let seen = shell
            .run("muster run box -n -v data:/data -- sh -c 'cd /data; ls; cat link; stat -c %u deep/file; rm -r *'")?;
        ensure!(seen.contains("deep\nlink\nshipped\n70"), "{seen}");
        shell.run("muster run box -n -v data:/data -- test ! -e /data/deep")?;
        shell.fails("muster run box -n -v home:/home -- true", "No space left")?;
        shell.run("muster volume resize home --size 128M; muster run box -v home:/home -- cmp - /home/large <busybox-root/home/large")?;
        Ok(())
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_program_can_be_process_1_and_gets_files_for_its_user() {
    with_image("pid-1", |shell| {
        shell.run("muster run box -n --pid-1 -- sh -c 'test $$ = 1'")?;
        shell.run("mkdir -p site/deep; echo page >site/deep/index; chmod 600 site/deep/index; muster volume create data --size 16M")?;
        let program = r#"sh -c 'trap "echo stopped >/work/end; exit" TERM; sleep 999 & wait'"#;
        shell.run(&format!("muster vm create web --image box --pid-1 --user app --workdir /work -v data:/work --file site:/srv --wait -- {program}"))?;
        let seen = shell.run("muster vm cp --user app site web:/work; muster vm exec web -- cat /proc/1/comm site/deep/index /srv/deep/index")?;
        ensure!(seen.contains("sh\npage\npage"), "{seen}");
        shell.run("muster vm stop web; muster vm wait web --until stopped; muster vm start web; muster vm wait web; muster vm exec web -- grep stopped end")?;
        Ok(())
    });
}
