//! `muster apply`, `diff` and `export`, with files as people write and save them.

use anyhow::ensure;
use testkit::{Cluster, Folder, Shell, wait_until};

use crate::support::PATIENCE;

const SHOP: &str = "\
# The shop.
topics:
  - name: orders
    partitions: 2
    config:
      retention.ms: -1
volumes:
  - { name: uploads, size: 32M }
vms:
  - name: web
    state: stopped
    volume: [uploads:/srv]
    env: { COUNTRY: NO, TOKEN: hunter2, CITY: Zürich }
    files:
      - path: /etc/motd
        content: |
          one
          two
users:
  - { name: ann, role: [viewer] }
acls:
  - { user: ann, topic: orders, operation: [read, write] }
";
const MATCHES: &str = "nothing to change";

/// Runs `body` in a shell of a new node, with `shop.yaml` in its folder.
fn with_shop(name: &str, body: impl FnOnce(&Folder, &Shell) -> anyhow::Result<()>) {
    Folder::scenario(name, |folder| {
        let cluster = Cluster::start(folder, 1)?;
        std::fs::write(folder.path().join("shop.yaml"), SHOP)?;
        body(folder, &Shell::new(folder, &cluster.nodes[0]))
    });
}

fn ensure_empty(shell: &Shell) -> anyhow::Result<()> {
    let exported = shell.run("muster export -o json")?;
    ensure!(exported.trim() == "{}", "{exported}");
    Ok(())
}

#[test]
fn difference_comes_first_and_applying_twice_changes_nothing() {
    with_shop("apply", |_, shell| {
        let shown = shell.run("muster diff -f shop.yaml")?;
        ensure!(shown.contains("5 to create") && !shown.contains("hunter2"), "{shown}");
        shell.says("muster apply -f shop.yaml --dry-run", &shown)?;
        shell.fails("muster apply -f shop.yaml", "add --yes")?;
        // script(1) gives the command a terminal.
        let typing = |answer| format!("echo {answer} | script -qec \"$MUSTER_BIN apply -f shop.yaml\" /dev/null");
        shell.fails(&typing("n"), "it was not confirmed")?;
        ensure_empty(shell)?;
        let said = shell.run(&typing("y"))?;
        let places = ["+ topic orders", "Apply these changes?", "[5/5]"].map(|text| said.find(text));
        ensure!(places[0].is_some() && places.is_sorted(), "{said}");

        shell.says("muster topic describe orders -o json", "\"retention.ms\": \"-1\"")?;
        shell.says("muster volume list", "32 MiB")?;
        shell.says("muster acl list", "write")?;
        shell.says("muster user list", "ann")?;
        shell.says("muster export --with-values", "CITY=Zürich")?;
        shell.says("muster apply -f shop.yaml", MATCHES)?;
        for flags in ["", "--with-values", "-o json", "-o yaml"] {
            shell.says(&format!("muster export {flags} | muster apply -f -"), MATCHES)?;
        }

        shell.run(
            "sed -i 's/partitions: 2/partitions: 3/; s/32M/48M/; s/viewer/operator/; s/hunter2/hunter3/' shop.yaml",
        )?;
        let said = shell.run("muster apply -f shop.yaml --yes")?;
        ensure!(
            said.contains("partitions: 2 -> 3") && said.contains("4 to update") && !said.contains("hunter"),
            "{said}"
        );
        shell.says("muster apply -f shop.yaml", MATCHES)?;

        shell.run("muster export | sed '/state:/d; s/^\\( *\\)- \\(name\\|user\\):/\\1- state: absent\\n\\1  \\2:/' > gone.yaml")?;
        shell.fails("muster apply -f gone.yaml --yes", "topic orders, volume uploads would lose data")?;
        shell.says("muster diff -f shop.yaml", MATCHES)?;
        shell.run("muster apply -f gone.yaml --yes --allow-data-loss")?;
        ensure_empty(shell)?;
        shell.says("muster apply -f gone.yaml", MATCHES)
    });
}

#[test]
fn a_change_while_the_question_is_open_stops_it() {
    with_shop("apply-race", |folder, shell| {
        shell.run("mkfifo keyboard")?;
        let mut asking = shell.start("ask", "script -qefc \"$MUSTER_BIN apply -f shop.yaml\" /dev/null <> keyboard")?;
        wait_until(PATIENCE, "it asks", || {
            ensure!(asking.output().contains("[y/N]"), "{}", asking.output());
            Ok(())
        })?;
        shell.run("muster topic create orders")?;
        std::fs::write(folder.path().join("keyboard"), "y\n")?;
        let ended = asking.wait(PATIENCE)?;
        ensure!(!ended.status.success() && ended.text().contains("the cluster has changed"), "{}", ended.text());
        shell.says("muster diff -f shop.yaml", "4 to create, 1 to update")
    });
}

#[test]
fn files_are_read_however_they_were_saved() {
    with_shop("apply-saved", |_, shell| {
        let plan =
            |saving: &str| shell.run(&format!("({saving}) < shop.yaml > saved; muster diff -f saved --steps -o json"));
        let expected = plan("cat")?;
        ensure!(expected.contains("CITY=Zürich") && expected.contains("one\\ntwo\\n"), "{expected}");
        for saving in [
            "printf '\\357\\273\\277'; cat",
            "sed 's/$/\\r/'",
            "tr '\\n' '\\r'",
            "sed 's/$/\\r/' | iconv -f UTF-8 -t UTF-16",
            "iconv -f UTF-8 -t UTF-16BE",
            "head -c -1",
        ] {
            ensure!(plan(saving)? == expected, "{saving}: {}", plan(saving)?);
        }
        // Which code page it is cannot be known.
        shell.run("iconv -f UTF-8 -t CP1252 shop.yaml > saved")?;
        shell.fails("muster apply -f saved --yes", "line 13 is not text; save the file as UTF-8")
    });
}

#[test]
fn bad_files_are_refused_and_change_nothing() {
    with_shop("apply-bad", |folder, shell| {
        let aliases: String =
            (0..12).map(|n| format!("a{}: &a{} [{}]\n", n + 1, n + 1, format!("*a{n},").repeat(9))).collect();
        for (file, reason) in [
            (String::new(), "the file is empty"),
            (format!("a0: &a0 lol\n{aliases}"), "expands to more than 16 MiB"),
            (format!("topics:\n{}", "- ".repeat(100_000)), "more than 16 levels"),
            (format!("topics: {}", "[".repeat(100_000)), "line 1"),
            (format!("{SHOP}{}", "# padding\n".repeat(300_000)), "larger than 2048 KiB"),
            (format!("topics: [{}]", "name: a,".repeat(10_001)), "10000"),
            (SHOP.replace("  - name: orders", "\t- name: orders"), "line 3"),
            (SHOP.replace("partitions", "partitons"), "did you mean `partitions`?"),
            (SHOP.replace("user: ann", "user: bob"), "line 22: acl bob"),
        ] {
            std::fs::write(folder.path().join("bad.yaml"), file)?;
            shell.fails("muster apply -f bad.yaml --yes", reason)?;
        }
        for (path, reason) in [("missing.yaml", "cannot read"), (".", "cannot read"), ("/dev/zero", "larger than")] {
            shell.fails(&format!("muster apply -f {path} --yes"), reason)?;
        }
        ensure_empty(shell)
    });
}
