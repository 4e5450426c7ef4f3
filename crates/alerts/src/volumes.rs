//! The condition of replicated volumes. Alerts and `volume inspect` both show it.

use base::{GroupId, NodeId};
use compute::VolumeRecord;
use metadata::AlertSeverity::{Critical, Warning};
use metadata::{Alert, Metadata, PartitionRecord, ReplicaRecord};
use ports::limits::VOLUME_ALERT_PERCENT;
use rpc::human::count;
use volume::{Status, Trouble};

use crate::Facts;
use crate::kinds::alert;

/// A node's report on its replica, or the lack of one.
#[derive(Clone, Copy)]
pub enum Sighting<'a> {
    Silent,
    Starting,
    Running(&'a Status),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicaState {
    Ready,
    Unreachable,
    Starting,
    CatchingUp(u8),
    Rebuilding(u8),
    Failing(Trouble),
    Leaving,
}

impl ReplicaState {
    #[must_use]
    pub fn of(replica: &ReplicaRecord, sighting: Sighting<'_>) -> ReplicaState {
        match sighting {
            Sighting::Silent => ReplicaState::Unreachable,
            Sighting::Running(Status { trouble: Some(trouble), .. }) => ReplicaState::Failing(trouble.clone()),
            _ if replica.retired => ReplicaState::Leaving,
            Sighting::Starting => ReplicaState::Starting,
            Sighting::Running(status) if !replica.voter => {
                ReplicaState::Rebuilding(status.catch_up_percent.unwrap_or(0))
            }
            Sighting::Running(status) => status.catch_up_percent.map_or(ReplicaState::Ready, ReplicaState::CatchingUp),
        }
    }

    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            ReplicaState::Ready => "ready",
            ReplicaState::Unreachable => "unreachable",
            ReplicaState::Starting => "starting",
            ReplicaState::CatchingUp(_) => "catching-up",
            ReplicaState::Rebuilding(_) => "rebuilding",
            ReplicaState::Failing(_) => "failing",
            ReplicaState::Leaving => "leaving",
        }
    }

    /// Why the replica on that node confirms no writes.
    fn flaw(&self, node: &str) -> Option<String> {
        match self {
            ReplicaState::Ready | ReplicaState::Leaving => None,
            ReplicaState::Unreachable => Some(format!("{node} does not answer")),
            ReplicaState::Starting => Some(format!("{node} is starting its replica")),
            ReplicaState::CatchingUp(percent) => Some(format!("{node} is catching up ({percent}%)")),
            ReplicaState::Rebuilding(percent) => Some(format!("{node} is building a replica ({percent}%)")),
            ReplicaState::Failing(trouble) => Some(format!("{node} takes no writes, as {trouble}")),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VolumeProblem {
    /// No majority confirms writes, so its guest waits.
    Stalled,
    /// Some blocks have no sound copy.
    Damaged,
    /// It has fewer working replicas than it should, or a snapshot has too few.
    Degraded,
}

impl VolumeProblem {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            VolumeProblem::Stalled => "stalled",
            VolumeProblem::Damaged => "damaged",
            VolumeProblem::Degraded => "degraded",
        }
    }

    /// The worst problem of a volume, with its reason.
    pub fn of<'a>(
        metadata: &Metadata,
        volume: &VolumeRecord,
        sight: impl Fn(NodeId, GroupId) -> Sighting<'a>,
    ) -> Option<(VolumeProblem, String)> {
        let record = metadata.partitions.get(&volume.group()?)?;
        let flaw =
            |it: &ReplicaRecord| ReplicaState::of(it, sight(it.node, record.group)).flaw(metadata.member_name(it.node));
        let voters = || record.replicas.iter().filter(|it| it.voter);
        let working = voters().filter(|it| flaw(it).is_none()).count();
        let staying = voters().filter(|it| flaw(it).is_none() && !it.retired).count();
        let mut reasons = vec![format!("{working} of {} replicas work", volume.replicas())];
        reasons.extend(record.replicas.iter().filter_map(flaw));
        if 2 * working <= voters().count() {
            return Some((VolumeProblem::Stalled, reasons.join("; ")));
        }
        let lost = |group: GroupId| {
            let each = metadata.partitions.get(&group)?.replicas.iter().map(|it| sight(it.node, group));
            each.map(|it| if let Sighting::Running(status) = it { status.lost_blocks } else { 0 })
                .max()
                .filter(|it| *it > 0)
        };
        if let Some((group, blocks)) = volume.groups().find_map(|group| Some((group, lost(group)?))) {
            let snapshot = volume.snapshots.iter().find(|it| it.group == Some(group));
            let place = snapshot.map(|it| format!(" in snapshot {}", it.name)).unwrap_or_default();
            return Some((
                VolumeProblem::Damaged,
                format!("no replica has a sound copy of {}{place}", count(blocks as usize, "block")),
            ));
        }
        if staying < volume.replicas().into() {
            reasons[0] = format!("{staying} of {} replicas work", volume.replicas());
            return Some((VolumeProblem::Degraded, reasons.join("; ")));
        }
        volume.snapshots.iter().find_map(|snapshot| {
            let record = metadata.partitions.get(&snapshot.group?)?;
            let voters = || record.replicas.iter().filter(|it| it.voter);
            let silent = Vec::from_iter(voters().filter(|it| matches!(sight(it.node, record.group), Sighting::Silent)));
            let names = Vec::from_iter(silent.iter().map(|it| metadata.member_name(it.node))).join(", ");
            let reason = format!("its snapshot {} cannot be read without {names}", snapshot.name);
            (2 * silent.len() >= voters().count()).then_some((VolumeProblem::Degraded, reason))
        })
    }
}

/// The file systems that guests have filled.
pub(crate) fn full_volumes(facts: &Facts<'_>) -> Vec<Alert> {
    let used = facts
        .reports
        .iter()
        .flat_map(|(node, report)| report.filled_volumes.iter().flatten().map(move |it| (*node, it)));
    let one = |(node, (name, percent)): (NodeId, (&String, &u8))| {
        let remedy = format!("delete files in it, or run `muster volume grow {name} --size SIZE`");
        let severity = if *percent >= 100 { Critical } else { Warning };
        let alert = alert("volume_full", name, severity, &format!("volume {name} is {percent}% full"), &remedy);
        let holds = *percent >= VOLUME_ALERT_PERCENT || facts.metadata.alerts.contains_key(&alert.key);
        holds.then_some(Alert { reported_by: Some(node), ..alert })
    };
    used.filter_map(one).collect()
}

fn remedy_for_stall<'a>(
    metadata: &Metadata,
    record: &PartitionRecord,
    sight: impl Fn(NodeId, GroupId) -> Sighting<'a>,
) -> String {
    let mut remedy = "its reads and writes wait until most of these nodes work again; remove those that are gone for good; on full ones, free space, or restart its VM, which may then write a little to delete files".to_owned();
    let states = || record.replicas.iter().map(|it| (it.node, ReplicaState::of(it, sight(it.node, record.group))));
    // A failed replica that is far behind makes no majority, not even for its own replacement.
    if states().any(|(_, state)| matches!(state, ReplicaState::Failing(Trouble::Failed(_))))
        && let Some((sound, _)) = states().find(|(_, state)| *state == ReplicaState::Ready)
    {
        let node = metadata.member_name(sound);
        remedy += &format!("; if it stays stalled, `muster recover` on {node} keeps the replica that works");
    }
    if states().all(|(_, state)| matches!(state, ReplicaState::Failing(Trouble::Failed(_)))) {
        remedy += "; no node finds its files: mount the disk with `volumes`, and restart the node. Files from a time without that disk lie beneath the mount point";
    }
    remedy
}

pub(crate) fn volume_problems(facts: &Facts<'_>) -> Vec<Alert> {
    let sight = |node, group| match facts.reports.get(&node).and_then(|report| report.volumes.get(&group)) {
        Some(status) => Sighting::Running(status),
        None if facts.silent.contains(&node) => Sighting::Silent,
        None => Sighting::Starting,
    };
    let one = |volume: &VolumeRecord| {
        let (name, (problem, reason)) = (&volume.name, VolumeProblem::of(facts.metadata, volume, sight)?);
        let (severity, remedy) = match problem {
            VolumeProblem::Stalled => {
                (Critical, remedy_for_stall(facts.metadata, facts.metadata.partitions.get(&volume.group()?)?, sight))
            }
            VolumeProblem::Damaged => {
                (Critical, "reading there fails; restore a snapshot or a backup, and check the disks".into())
            }
            VolumeProblem::Degraded => {
                (Warning, format!("repair, replace or add a node; `muster volume inspect {name}` shows each replica"))
            }
        };
        let state = problem.as_str();
        Some(alert(&format!("volume_{state}"), name, severity, &format!("volume {name} is {state}: {reason}"), &remedy))
    };
    let mut alerts: Vec<_> = facts.metadata.volumes.values().filter_map(one).collect();
    alerts.sort_by_key(|alert| alert.severity != Critical);
    alerts
}

#[cfg(test)]
mod tests {
    use base::{ClusterId, ReplicaId, Wall};

    use super::*;

    #[test]
    fn a_stall_beside_a_failed_replica_names_the_node_that_can_recover() {
        let member = wire::Member { node: NodeId(1), name: "node1".into(), ..wire::Member::default() };
        let metadata = Metadata::bootstrap(ClusterId([1; 16]), member, Wall(0));
        let voter = |id| ReplicaRecord { replica: ReplicaId(id), node: NodeId(id), voter: true, retired: false };
        let record = PartitionRecord {
            group: GroupId::of_volume(1),
            topic: String::new(),
            partition: 0,
            born: Vec::new(),
            replicas: [3, 2, 1].map(voter).into(),
            epoch_base: 0,
            revival: None,
            resumes_at: None,
            coordinates: None,
            assignment: None,
        };
        for (trouble, is_advised) in [(Trouble::Failed("no such file".into()), true), (Trouble::Full, false)] {
            let statuses = [Status::default(), Status { trouble: Some(trouble), ..Status::default() }];
            let sight = |node: NodeId, _| statuses.get(node.0 as usize - 1).map_or(Sighting::Silent, Sighting::Running);
            assert_eq!(remedy_for_stall(&metadata, &record, sight).contains("`muster recover` on node1"), is_advised);
        }
    }
}
