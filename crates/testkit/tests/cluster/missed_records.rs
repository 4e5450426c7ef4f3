//! Records are deleted before their groups have read them.

use testkit::{Cluster, Folder, Shell};

#[test]
#[ignore = "part of the long suite"]
fn they_are_no_lag_and_a_queue_raises_an_alert() {
    Folder::scenario("missed", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        let shell = Shell::new(folder, node).with(&format!("K={}; {}", node.kafka, crate::links::client()?));
        shell.run(
            "muster topic create mails; muster group configure workers --config share.auto.offset.reset=earliest
            seq 3 | kcat -b $K -P -t mails; client $K reject workers mails 3; client $K commit readers mails 10
            seq 47 | kcat -b $K -P -t mails; client $K trim mails 40",
        )?;
        let described = "muster group describe $group -o json | jq -c '[.lag, .missed]'";
        shell.says(&format!("for group in readers workers; do {described}; done"), "[10,30]\n[10,37]")?;
        shell.says("muster group lag -o json | jq -c '[.groups[].lag]'", "[10,10]")?;
        shell.says(&format!("client $K reject workers mails 10; group=workers; {described}"), "[0,37]")?;
        shell.soon_says("muster status || true", "37 records were deleted before share group workers")
    });
}
