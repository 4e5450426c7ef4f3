//! One muster stands by for another.

use std::time::Duration;

use testkit::{Cluster, Folder, Node, Start};

use super::{shell, status_says};
use crate::support::wait_voters;

const LIMIT: Duration = Duration::from_secs(60);

pub(super) fn source(folder: &Folder) -> anyhow::Result<Node> {
    let mut node = Node::new("source", folder.path())?;
    node.start(&Start::Up)?;
    node.wait_ready(LIMIT)?;
    Ok(node)
}

#[test]
fn a_promoted_copy_has_the_same_offsets_positions_and_schemas() {
    Folder::scenario("link", |folder| {
        let old = source(folder)?;
        let new = Cluster::start(folder, 1)?;
        let registries =
            format!("FROM=http://{}/schema-registry; TO=http://{}/schema-registry", old.api, new.nodes[0].api);
        let shell = shell(folder, old.kafka, &new.nodes[0])?.with(&registries);
        shell.run(r#"client $OLD create orders 1 retention.ms=-1 && client $OLD transact orders commit abort commit abort &&
            client $OLD trim orders 3 && client $OLD commit billing orders 25 && muster topic create orders &&
            for type in int long; do
                curl -fsS $FROM/subjects/a%2Fb/versions -H 'content-type: application/json' -d '{"schema": "\"'$type'\""}'
            done && curl -fsS -X DELETE $FROM/subjects/a%2Fb/versions/1"#)?;
        shell.fails("muster link create old --from $OLD", "exist here already: orders")?;
        shell.fails("muster link create old --from $NEW", "this cluster itself")?;
        shell.fails("muster link create old --from $OLD --topic absent", "which the source lacks")?;
        shell.fails(
            &format!("muster link create old --from 127.0.0.1:{}", testkit::free_port()?),
            "cannot be reached",
        )?;
        shell.run(
            r#"muster topic delete orders && echo "links: [{name: old, from: '$OLD', registry: '$FROM'}]" > link.yaml &&
            muster apply --yes -f link.yaml && muster diff -f link.yaml"#,
        )?;
        shell.says("muster link update old --without-acls && muster export", "without_acls: true")?;
        shell.run("muster link update old --without-acls=false --tls=false && muster diff -f link.yaml")?;
        shell.soon_says("same orders", "alike")?;
        shell.fails("echo early | kcat -b $NEW -P -t orders", "Policy violation")?;
        shell.fails("muster topic grow orders --partitions 2", "read-only")?;
        shell.fails("client $NEW trim orders 9", "POLICY_VIOLATION")?;
        shell.fails("muster topic configure orders --config cleanup.policy=compact", "read-only")?;
        shell.fails("muster link delete old", "promote")?;
        shell.soon_says("curl -fsS $MUSTER_API/metrics", "muster_link_lag_records{link=\"old\"} 0")?;
        shell.run("muster link promote old && muster link delete old && echo later | kcat -b $NEW -P -t orders")?;
        shell.says("kcat -b $NEW -q -e -f '%o ' -G billing orders", "25 26 27 28 29 30 31 44 ")?;
        shell.says("muster export", "retention.ms")?;
        shell.says("curl -fsS $TO/subjects/a%2Fb/versions $TO/schemas/ids/1/schema", "[2]\"int\"")?;
        // Another link may still bring the source's next ids.
        shell.says(
            r#"curl -fsS $TO/subjects/own/versions -H 'content-type: application/json' -d '{"schema": "\"string\""}'"#,
            ":2000001",
        )
    });
}

#[test]
#[ignore = "part of the long suite"]
fn the_source_has_no_say_in_the_schemas_of_an_application_that_has_moved() {
    Folder::scenario("link-moved-schemas", |folder| {
        let (old, new) = (source(folder)?, Cluster::start(folder, 1)?);
        let shell = shell(folder, old.kafka, &new.nodes[0])?.with(&format!(
            r#"there={}; here=$MUSTER_API
            ask() {{ curl -fsS -X $2 $1/schema-registry/$3 -H content-type:application/json ${{4:+-d "$4"}}; }}"#,
            old.api
        ));
        shell.run(
            r#"ask $there PUT config/a-value '{"compatibility": "NONE", "normalize": true}'
            for name in a b; do
                client $OLD create $name 1; ask $there POST subjects/$name-value/versions '{"schema": "\"int\""}'
                muster link create $name --from $OLD --topic $name --registry http://$there/schema-registry
            done"#,
        )?;
        shell.soon_says("ask $here GET config/a-value", r#""normalize":true"#)?;
        shell.soon_says("muster link promote a", "is promoted")?;
        shell.run(
            r#"for path in config config/a-value; do ask $here PUT $path '{"compatibility": "FULL"}'; done
            ask $there DELETE subjects/a-value; ask $there PUT config/b-value '{"compatibility": "FORWARD"}'
            ask $here DELETE subjects/b-value; muster link promote b"#,
        )?;
        shell.says("ask $here GET subjects", r#"["a-value","b-value"]"#)?;
        shell.says(
            "for of in '' /a-value /b-value; do ask $here GET config$of; done | grep -oE 'FULL|FORWARD' | xargs",
            "FULL FULL FORWARD",
        )
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_forced_promotion_keeps_a_new_queue_and_spares_the_ids_of_schemas() {
    Folder::scenario("link-forced", |folder| {
        let mut old = source(folder)?;
        let new = Cluster::start(folder, 1)?;
        let shell = shell(folder, old.kafka, &new.nodes[0])?;
        shell.run(&format!(
            "client $OLD create mails 1; seq 6 | kcat -b $OLD -P -t mails
            client $OLD configure_group mailers share.auto.offset.reset=earliest
            muster link create old --from $OLD --registry http://{}/schema-registry",
            old.api
        ))?;
        shell.soon_says("same mails", "alike")?;
        shell.soon_says("muster export", "earliest")?;
        old.kill()?;
        shell.run("muster link promote old --force; client $NEW share mailers mails 6")?;
        shell.says(
            r#"curl -fsS $MUSTER_API/schema-registry/subjects/a/versions -H 'content-type: application/json' -d '{"schema": "\"int\""}'"#,
            ":2000001",
        )
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_link_of_some_topics_names_a_setting_that_differs() {
    Folder::scenario("link-own", |folder| {
        let old = source(folder)?;
        let new = Cluster::start(folder, 1)?;
        let shell = shell(folder, old.kafka, &new.nodes[0])?;
        shell.run(
            "client $OLD create mails 1; client $OLD configure_group mailers share.auto.offset.reset=latest
            muster link create old --from $OLD --topic mails",
        )?;
        shell.soon_says("muster export", "latest")?;
        shell.run("client $OLD configure_group mailers share.auto.offset.reset=earliest")?;
        shell.soon_says("muster link status old", "is latest here and earliest at the source")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn after_a_drill_a_queue_is_copied_with_its_rewind_and_an_added_partition() {
    Folder::scenario("link-drill", |folder| {
        let old = source(folder)?;
        let new = Cluster::start(folder, 1)?;
        let shell = shell(folder, old.kafka, &new.nodes[0])?
            .with(&format!("there() {{ MUSTER_API={} muster \"$@\"; }}", old.api));
        shell.run(
            "client $OLD create mails 1; seq 6 | kcat -b $OLD -P -t mails; muster link create old --from $OLD
            client $OLD configure_group mailers share.auto.offset.reset=earliest; client $OLD reject mailers mails 6",
        )?;
        shell.run("muster link promote old; seq 1 | kcat -b $NEW -P -t mails; client $NEW reject mailers mails 1")?;
        shell.run(
            "muster link delete old; muster topic delete mails; client $OLD configure_group mailers share.auto.offset.reset=latest
            client $OLD grow mails 2; seq 4 | kcat -b $OLD -P -t mails -p 1; muster link create old --from $OLD",
        )?;
        shell.soon_says("muster group describe mailers -o json | jq -c '[.partitions[].offset]'", "[6,0]")?;
        shell.run("there group reset mailers --topic mails --to earliest; muster link promote old")?;
        shell.says("muster group describe mailers", "reset=latest")?;
        shell.run("client $NEW share mailers mails 10").map(drop)
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_standby_survives_its_nodes_and_takes_over_from_a_dead_source() {
    Folder::scenario("standby", |folder| {
        let mut old = source(folder)?;
        let mut new = Cluster::start(folder, 3)?;
        let shell = shell(folder, old.kafka, &new.nodes[0])?;
        shell.run("client $OLD create orders 6 && muster link create old --from $OLD")?;
        wait_voters(&new.nodes[0], "orders", 3)?;
        let mut load =
            shell.start("load", "until [ -e stop ]; do client $OLD transact orders commit abort commit; done")?;
        // On a busy machine, the load pauses for so long that the source counts as quiet.
        let mut steady =
            shell.start("steady", "until [ -e refused ]; do echo key:steady | kcat -b $OLD -P -K: -t orders; done")?;
        shell.soon_says("dump $OLD orders", "steady")?;
        shell.fails("muster link promote old", "stop its producers")?;
        shell.run("touch refused")?;
        steady.wait(LIMIT)?;
        for node in &mut new.nodes {
            node.kill()?;
            shell.run("seq 20000 | sed 's/$/:x/' | kcat -b $OLD -P -K: -t orders")?;
            node.start(&Start::Up)?;
            node.wait_ready(LIMIT)?;
        }
        shell.run("touch stop")?;
        load.wait(LIMIT)?;
        old.kill()?;
        old.start(&Start::Up)?;
        old.wait_ready(LIMIT)?;
        shell.run("client $OLD transact orders commit")?;
        shell.soon_says("same orders", "alike")?;
        shell.run(
            "muster backup create --store $PWD/store && muster backup restore latest --store $PWD/store --topic orders --as again",
        )?;
        shell.run("dump $NEW again | cmp - old && echo writable | kcat -b $NEW -P -t again")?;
        old.kill()?;
        status_says(&shell, "cannot be reached")?;
        shell.says("muster status || true", "link old cannot copy everything")?;
        shell.says("muster link promote old --force", "The copy may lack")?;
        shell.run("dump $NEW orders | cmp - old && client $NEW transact orders commit").map(drop)
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_tiered_copy_continues_after_a_recovery_and_takes_new_producers() {
    Folder::scenario("link-recovered", |folder| {
        let old = source(folder)?;
        let mut new = Cluster::start(folder, 3)?;
        let shell = testkit::tiers::shell(folder, &new);
        let both = super::shell(folder, old.kafka, &new.nodes[0])?;
        both.run(
            "client $OLD create orders 1; client $OLD transact orders commit abort commit
            muster link create old --from $OLD; muster tier configure $PWD/store",
        )?;
        wait_voters(&new.nodes[0], "orders", 3)?;
        shell.run("muster topic configure orders $TIERED")?;
        shell.soon_says("offloaded orders", "true")?;
        new.nodes.iter_mut().try_for_each(Node::kill)?;
        shell.run(&format!("muster recover --data-dir {:?} --yes", new.nodes[0].data_dir))?;
        new.nodes[0].start(&Start::Up)?;
        new.nodes[0].wait_ready(LIMIT)?;
        both.run("client $OLD transact orders abort commit")?;
        both.soon_says("same orders", "alike")?;
        both.run("client $OLD trim orders 11")?;
        both.soon_says("same orders", "alike")?;
        both.run("muster link promote old; client $NEW transact orders commit")?;
        shell.soon_says("offloaded orders", "true")?;
        both.says("dump $NEW orders | wc -l", "30")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_promotion_names_a_partition_without_a_leader() {
    Folder::scenario("link-leaderless", |folder| {
        let old = source(folder)?;
        let mut new = Cluster::start(folder, 3)?;
        let shell = shell(folder, old.kafka, &new.nodes[0])?;
        shell.run(
            "client $OLD create orders 2; client $OLD transact orders commit; muster link create old --from $OLD",
        )?;
        shell.soon_says("same orders", "alike")?;
        shell.run("muster topic reassign orders --partition 1 --to node3 --wait")?;
        new.nodes[2].kill()?;
        let reason = "partition orders/1: it has no leader in this cluster; start its nodes";
        status_says(&shell, reason)?;
        shell.fails("muster link promote old", reason)?;
        shell
            .fails("muster link promote old --force", "under way: partition orders/1 has no leader; start its nodes")?;
        shell.fails("echo early | kcat -b $NEW -P -t orders -p 0", "Policy violation")?;
        new.nodes[2].start(&Start::Up)?;
        status_says(&shell, "promoted")?;
        shell.soon_says("same orders", "alike")?;
        shell.run("echo later | kcat -b $NEW -P -t orders -p 1").map(drop)
    });
}

/// MirrorMaker left negative lags (KAFKA-12635, redpanda#4589) and missed the first records of new topics (KAFKA-4668). Redpanda
/// trimmed too much after a restart (redpanda#30785), and a first draft only when new records came (#28142).
#[test]
#[ignore = "part of the long suite"]
fn emptied_trimmed_and_later_topics_keep_their_offsets() {
    Folder::scenario("link-offsets", |folder| {
        let old = source(folder)?;
        let mut new = Cluster::start(folder, 1)?;
        let shell = shell(folder, old.kafka, &new.nodes[0])?.with(
            "ends() { for at in -2 -1; do kcat -b $NEW -Q -t $1:0:$at | cut -d' ' -f4; done | xargs printf '<%s>'; }",
        );
        shell.run(
            "for topic in emptied orders; do client $OLD create $topic 1; seq 100 | kcat -b $OLD -P -t $topic; done
            client $OLD commit billing emptied 100; client $OLD trim emptied 100; client $OLD commit ahead orders 500
            muster link create old --from $OLD",
        )?;
        shell.soon_says("ends emptied; client $NEW position billing emptied", "<100><100>at 100.")?;
        shell.soon_says("ends orders; client $NEW position ahead orders", "<0><100>at 100.")?;
        shell.run("client $OLD create later 1; seq 5 | kcat -b $OLD -P -t later")?;
        shell.soon_says("same later", "alike")?;

        new.nodes[0].kill()?;
        new.nodes[0].start(&Start::Up)?;
        new.nodes[0].wait_ready(LIMIT)?;
        shell.run("client $OLD trim orders 30")?;
        shell.soon_says("ends orders", "<30><100>")?;
        shell.says("same orders", "alike")
    });
}
