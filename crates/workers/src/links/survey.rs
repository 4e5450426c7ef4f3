//! Compares the ends of a link's partitions with those at the source.

use std::collections::BTreeMap;

use base::{GroupId, Millis, Mono};
use futures::future::join_all;
use metadata::Metadata;
use minicbor::{Decode, Encode};
use ports::{HostCall, Hosts};
use stream::mirror::source::{SourceCluster, SourcePartition, SourceResult};

use super::{Link, obstacle};
use crate::Result;

const NODES_ANSWER_WITHIN: Millis = Millis(1_000);

#[derive(Encode, Decode)]
pub(super) struct GetMirrors;

impl HostCall for GetMirrors {
    const SERVICE: &'static str = "link.mirrors";
    const IS_QUESTION: bool = true;
    type Answer = BTreeMap<GroupId, Progress>;
}

/// The leader of a mirror reports this.
#[derive(Clone, Default, Encode, Decode)]
pub(super) struct Progress {
    #[n(0)]
    pub term: u64,
    /// With a failure, the fields below say nothing.
    #[n(1)]
    pub failure: Option<String>,
    #[n(2)]
    pub end: i64,
    /// The source's leader of this epoch has the same records.
    #[n(3)]
    pub source_epoch: i32,
    /// An open transaction keeps the next records back.
    #[n(4)]
    pub is_held: bool,
    /// The fetch that has shown all this was sent so long before the report. Release 0.4.0 does not say.
    #[n(5)]
    pub age: Option<Millis>,
    /// The same by the leader's own clock.
    #[cbor(skip)]
    pub asked: Option<Mono>,
}

pub(super) struct Surveyed {
    pub group: GroupId,
    pub source: SourcePartition,
    pub ends: Result<Ends>,
}

#[derive(Clone, Copy)]
pub(super) struct Ends {
    pub here: i64,
    pub there: i64,
    pub is_held: bool,
    pub age: Option<Millis>,
}

impl Link {
    pub(super) async fn survey(&self, state: &Metadata, cluster: &SourceCluster) -> Vec<Surveyed> {
        let mut by_leader = BTreeMap::<i32, (Vec<GroupId>, Vec<SourcePartition>)>::new();
        for (original, groups) in self.followed(state, cluster) {
            for (source, group) in original.partitions.iter().zip(groups) {
                by_leader.entry(source.leader).or_default().extend([(*group, source.clone())]);
            }
        }
        let mut mirrors = self.mirrors_of_all_nodes(state).await;
        let answers = join_all(by_leader.values().map(|(_, partitions)| self.source.ends(partitions))).await;
        let mut all = Vec::new();
        for ((groups, partitions), answer) in by_leader.into_values().zip(answers) {
            let ends = answer.unwrap_or_else(|error| vec![Err(error); groups.len()]);
            for ((group, source), there) in groups.into_iter().zip(partitions).zip(ends) {
                let here = mirrors.remove(&group).ok_or_else(|| self.why_not_copied(state, group));
                all.push(Surveyed { group, ends: compare(here, &source, there), source });
            }
        }
        all.sort_by_key(|it| it.group);
        all
    }

    fn why_not_copied(&self, state: &Metadata, group: GroupId) -> &'static str {
        let voters = state.partitions.get(&group).into_iter().flat_map(|it| &it.replicas).filter(|it| it.voter);
        let (up, down): (Vec<_>, Vec<_>) = voters.map(|it| it.node).partition(|node| self.context.is_up(*node));
        if up.len() > down.len() {
            "no node copies it at present"
        } else {
            "it has no leader in this cluster; start its nodes, or delete the topic"
        }
    }

    async fn mirrors_of_all_nodes(&self, state: &Metadata) -> BTreeMap<GroupId, Progress> {
        let hosts: &dyn Hosts = &self.all.services;
        let nodes = Vec::from_iter(state.nodes.keys().copied().filter(|node| self.context.is_up(*node)));
        let answers = join_all(
            nodes.into_iter().map(|node| hosts.call(node, self.context.deadline(NODES_ANSWER_WITHIN), GetMirrors)),
        )
        .await;
        let mut reports = Vec::from_iter(answers.into_iter().flatten().flatten());
        // The report of the latest leader replaces the others.
        reports.sort_by_key(|(_, progress)| progress.term);
        reports.into_iter().collect()
    }
}

fn compare(
    here: std::result::Result<Progress, &str>,
    source: &SourcePartition,
    there: SourceResult<i64>,
) -> Result<Ends> {
    let there = there?;
    match here {
        Err(reason) => Err(obstacle(reason)),
        Ok(Progress { failure: Some(failure), .. }) => Err(obstacle(failure)),
        Ok(here) if here.source_epoch != source.epoch || here.end > there => {
            Err(obstacle("its leader at the source is changing"))
        }
        Ok(here) => Ok(Ends { here: here.end, there, is_held: here.is_held, age: here.age }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_encoded_as_released_nodes_expect() {
        let progress = Progress {
            term: 1,
            failure: Some("a".into()),
            end: 2,
            source_epoch: 3,
            is_held: true,
            ..Progress::default()
        };
        assert_eq!(wire::encode(&progress)[..], [1, 0x85, 1, 0x61, b'a', 2, 3, 0xf5]);
    }
}
