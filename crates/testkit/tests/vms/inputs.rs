//! Every command that takes a file or standard input to a guest, with every way that people save files.

use anyhow::ensure;
use testkit::{Cluster, Folder, Shell, guest_image, save_in_every_way};

#[test]
#[ignore = "part of the vms suite"]
fn files_reach_a_guest_byte_for_byte() {
    Folder::scenario("guest-inputs", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let root = guest_image::busybox(folder);
        shell.run(r"printf 'one \n\n\033[32mGrüße 锦\n' > 'my file (cöpy 2)'")?;
        save_in_every_way(folder.path(), "my file (cöpy 2)")?;
        shell.run(&format!(
            r"mkdir saved/other; printf 'Gr\374n\0\3\4\32\35' > saved/other/latin1; : > saved/other/empty
            cp -r saved {0}/; muster image import app {0}
            muster vm create a --image app --egress none --wait -- sleep 9999",
            root.display()
        ))?;
        let shell = shell.with(r#"export LC_ALL=C; SUMS='for file in saved/*/*; do md5sum < "$file"; done'"#);
        let expected = shell.run(r#"sh -c "$SUMS""#)?;
        for script in [
            r#"muster vm exec a -- sh -c "cd /; $SUMS""#,
            r#"muster vm cp saved a:/tmp; muster vm exec a -- sh -c "cd /tmp; $SUMS""#,
            r#"mkdir back; cd back; muster vm cp a:/saved saved; sh -c "$SUMS""#,
            r#"for file in saved/*/*; do muster vm cp "$file" a:/tmp/one; muster vm exec a -- cat /tmp/one | md5sum; done"#,
            r#"for file in saved/*/*; do muster vm exec a -- md5sum < "$file"; done"#,
            r#"for file in saved/*/*; do cat "$file" | muster vm exec a -- cat | md5sum; done"#,
            r#"tar -c saved | muster run --egress none app -- sh -c "cd /tmp; tar -x; $SUMS""#,
        ] {
            let found = shell.run(script)?;
            ensure!(found.lines().filter(|line| line.ends_with("  -")).eq(expected.lines()), "{script}: {found}");
        }
        cluster.nodes[0].stop()
    });
}
