//! Ceph with one monitor and three OSDs on files, and the image `rbd/raw` with three replicas.

use anyhow::Result;
use testkit::{Process, Shell};

const PREPARE: &str = r#"mkdir -p ceph/osd.0 ceph/osd.1 ceph/osd.2
cat >ceph.conf <<END
[global]
fsid = 0b5c1f0e-6d0a-4c35-9a52-65a1c0de0001
mon host = v2:127.0.0.1:3300
public addr = 127.0.0.1
auth cluster required = none
auth service required = none
auth client required = none
run dir = $PWD/ceph
log file = $PWD/ceph/\$name.log
mon cluster log file = $PWD/ceph/cluster.log
mon data = $PWD/ceph/mon
osd data = $PWD/ceph/\$name
osd crush chooseleaf type = 0
bluestore block size = 4G
bluestore debug enforce settings = ssd
rbd cache = false
END
ceph-mon --mkfs -i a"#;

/// The shell has to have `CEPH_CONF`.
pub fn start(shell: &Shell) -> Result<Vec<Process>> {
    shell.run(PREPARE)?;
    let mut daemons = vec![shell.start("mon", "exec ceph-mon -f -i a")?];
    for osd in 0..3 {
        shell.run(&format!(
            "id=$(cat /proc/sys/kernel/random/uuid); ceph osd new $id {osd}; ceph-osd --mkfs -i {osd} --osd-uuid $id"
        ))?;
        daemons.push(shell.start("osd", &format!("exec ceph-osd -f -i {osd}"))?);
    }
    shell.soon_says("ceph osd stat", "3 up")?;
    shell.run("ceph osd pool create rbd 32; rbd pool init rbd; rbd create raw --size 1G")?;
    Ok(daemons)
}
