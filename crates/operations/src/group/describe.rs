//! `group.describe`: shows a consumer group: its members, and how far it is.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use coordinator::{GroupsReply, GroupsRequest, TopicOffsets};
use metadata::CoordinatorKind;
use ports::{Ports, node_name, unexpected};
use rpc::{Call, Example, Method, OpError, Operation, READ_ERRORS, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::membership::{Member, Membership};
use super::{ByName, GROUP_ERRORS};
use crate::common::{ask_every_node, latest};
use crate::rights;

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    /// `Empty`, `PreparingRebalance`, `CompletingRebalance`, `Assigning`, `Reconciling` or `Stable`.
    state: String,
    /// `classic` if its members assign the partitions, `consumer` if the coordinator does, `share` for a queue.
    group_protocol: String,
    /// What its members are, such as `consumer` or `connect`; empty if it never had any.
    protocol_type: String,
    /// How partitions are assigned; null while that is not agreed on.
    protocol: Option<String>,
    /// With the consumer protocol: the group epoch.
    generation: i32,
    /// The node that coordinates it; null while nobody does.
    coordinator: Option<String>,
    /// Records that it has yet to read, as far as known.
    lag: i64,
    /// Records that were deleted before it had read them.
    #[serde(default)]
    missed: i64,
    members: Vec<MemberView>,
    partitions: Vec<PartitionView>,
    /// Of a share group: the settings that were changed.
    settings: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct MemberView {
    member: String,
    /// Of static members.
    instance: Option<String>,
    client_id: String,
    client_host: String,
    /// The partitions that it reads, as `TOPIC/PARTITION`.
    assigned: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct PartitionView {
    topic: String,
    partition: i32,
    /// The next record to read; null if nothing was committed.
    offset: Option<i64>,
    /// Offset after the last record; null while unknown.
    end: Option<i64>,
    /// Records in between that are still kept.
    lag: Option<i64>,
    /// Those that are deleted. A share group counts all since its last reset.
    #[serde(default)]
    missed: i64,
    /// The member that reads it; null in a share group, where all do.
    member: Option<String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("group.describe", "Show a consumer group", (Method::Get, "/v1/groups/{name}"), run)
        .docs("Shows its members, and for each partition how far it is and how many records it has yet to read.")
        .examples(&[Example { command: "muster group describe billing", says: "its members, offsets and lag" }])
        .positional_names(&["name"])
        .scope(Scope::EveryNode)
        .errors(READ_ERRORS)
        .errors(GROUP_ERRORS)
        .aliases(&["inspect", "show"])
        .text(text)
}

async fn run(call: Call<Ports>, input: ByName) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    let group = input.name.clone();
    let mut membership = Membership::of(&call, &metadata, &group).await?;
    let offsets = GroupsRequest::Offsets { group: group.clone(), topics: None };
    let GroupsReply::Offsets(mut offsets) = crate::coordinators::ask(&call, &metadata, &group, offsets).await? else {
        return Err(unexpected());
    };
    offsets.retain(|topic, offsets| metadata.has_topic(topic, offsets.topic_id) && rights::sees_topic(&call, topic));
    for member in &mut membership.members {
        member.assigned.retain(|(topic, _)| rights::sees_topic(&call, topic));
    }
    let asked = ask_every_node(&call, &metadata).await;
    let leaders = crate::common::leaders(&asked);
    let kept = |topic: &str, partition| crate::topic::kept_offsets(&metadata, &leaders, topic, partition);
    let mut partitions = partitions(&membership.members, &offsets, kept);
    for view in partitions.iter_mut().filter(|_| membership.kind == coordinator::GroupKind::Share) {
        let progress = membership.deliveries.get(&(view.topic.clone(), view.partition));
        let known = progress.zip(kept(&view.topic, view.partition));
        view.lag = known.clone().map(|(progress, kept)| progress.unfinished(kept));
        let noted = progress.and_then(|progress| progress.missed).map_or(0, |missed| missed.count.cast_signed());
        view.missed = noted + known.map_or(0, |(progress, kept)| progress.unfinished(0..kept.start));
        view.member = None;
    }
    let coordinator = metadata.coordinator(CoordinatorKind::ConsumerGroups, &group);
    let coordinator = coordinator.and_then(|group| leaders.get(&group));
    Ok(Output {
        settings: metadata.group_settings.get(&group).cloned().unwrap_or_default(),
        name: group,
        state: membership.state.as_str().to_owned(),
        group_protocol: membership.kind.as_str().to_owned(),
        protocol_type: membership.protocol_type,
        protocol: membership.protocol,
        generation: membership.generation,
        coordinator: coordinator.map(|(node, _)| node_name(&metadata, *node)),
        lag: partitions.iter().filter_map(|partition| partition.lag).sum(),
        missed: partitions.iter().map(|partition| partition.missed).sum(),
        members: membership.members.into_iter().map(member_view).collect(),
        partitions,
    })
}

fn member_view(member: Member) -> MemberView {
    MemberView {
        member: member.id,
        instance: member.instance,
        client_id: member.client_id,
        client_host: member.client_host.trim_start_matches('/').to_owned(),
        assigned: member.assigned.iter().map(|(topic, partition)| format!("{topic}/{partition}")).collect(),
    }
}

/// Those that somebody reads, or has read.
fn partitions(
    members: &[Member],
    offsets: &BTreeMap<String, TopicOffsets>,
    kept: impl Fn(&str, i32) -> Option<Range<i64>>,
) -> Vec<PartitionView> {
    let mut readers = BTreeMap::new();
    for member in members {
        readers.extend(member.assigned.iter().map(|at| (at.clone(), member.id.clone())));
    }
    let committed = offsets.iter().flat_map(|(topic, offsets)| {
        offsets.partitions.iter().map(|(partition, committed)| ((topic.clone(), *partition), committed.offset))
    });
    let committed: BTreeMap<_, _> = committed.collect();
    let all: BTreeSet<_> = readers.keys().chain(committed.keys()).cloned().collect();
    let view = |at: (String, i32)| {
        let (offset, kept) = (committed.get(&at).copied(), kept(&at.0, at.1));
        let (end, known) = (kept.as_ref().map(|kept| kept.end), offset.zip(kept));
        let lag = known.as_ref().map(|(offset, kept)| (kept.end - kept.start.max(*offset)).max(0));
        let missed = known.filter(|(offset, _)| *offset >= 0).map_or(0, |(offset, kept)| (kept.start - offset).max(0));
        PartitionView { member: readers.get(&at).cloned(), topic: at.0, partition: at.1, offset, end, lag, missed }
    };
    all.into_iter().map(view).collect()
}

fn text(output: Output) -> String {
    let mut text = format!(
        "group        {}\nstate        {}\nprotocol     {}\nmembers      {}\ncoordinator  {}\nlag          {}",
        human::one_line(&output.name),
        human::one_line(&output.state),
        human::one_line(&output.group_protocol),
        output.members.len(),
        human::optional(output.coordinator, "-"),
        output.lag
    );
    if output.missed > 0 {
        text += &format!("\nmissed       {} (deleted before they were read)", output.missed);
    }
    if !output.settings.is_empty() {
        text += &format!("\nsettings     {}", human::pairs(&output.settings));
    }
    if !output.partitions.is_empty() {
        let row = |it: PartitionView| {
            let [offset, end, lag] = [it.offset, it.end, it.lag].map(|number| human::optional(number, "-"));
            vec![it.topic, it.partition.to_string(), offset, end, lag, human::optional(it.member, "-")]
        };
        let rows: Vec<_> = output.partitions.into_iter().map(row).collect();
        text += "\n\n";
        text += &human::table(&["TOPIC", "PARTITION", "OFFSET", "END", "LAG", "MEMBER"], &rows);
    }
    if !output.members.is_empty() {
        let row = |it: MemberView| vec![it.member, it.client_id, it.client_host, human::list(&it.assigned)];
        let rows: Vec<_> = output.members.into_iter().map(row).collect();
        text += "\n\n";
        text += &human::table(&["MEMBER", "CLIENT", "HOST", "ASSIGNED"], &rows);
    }
    text
}
