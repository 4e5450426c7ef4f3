//! Who is in a consumer group, in the same form for all group protocols.

use std::collections::BTreeMap;

use base::ErrorCode;
use coordinator::share::{Progress, ShareGroup};
use coordinator::{
    ConsumerDescribed, Described, GroupKind, GroupState, GroupsReply, GroupsRequest, assigned_partitions,
};
use metadata::Metadata;
use ports::{Ports, unexpected};
use rpc::{Call, OpError};

pub(super) struct Membership {
    pub kind: GroupKind,
    pub state: GroupState,
    pub protocol_type: String,
    /// The assignment strategy.
    pub protocol: Option<String>,
    pub generation: i32,
    pub members: Vec<Member>,
    /// Of a share group, by topic and partition.
    pub deliveries: BTreeMap<(String, i32), Progress>,
}

pub(super) struct Member {
    pub id: String,
    pub instance: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// Topic and partition.
    pub assigned: Vec<(String, i32)>,
}

impl Membership {
    /// Asks the group's coordinator.
    pub async fn of(call: &Call<Ports>, metadata: &Metadata, name: &str) -> Result<Membership, OpError> {
        let classic = GroupsRequest::Describe { group: name.to_owned() };
        // The third request finds a group that became a classic one between the first two.
        for request in [classic.clone(), GroupsRequest::ConsumerDescribe { group: name.to_owned() }, classic] {
            match crate::coordinators::ask(call, metadata, name, request).await {
                Ok(GroupsReply::Described(Some(group))) => return Ok(Membership::of_classic(*group)),
                Ok(GroupsReply::ConsumerDescribed(group)) => return Ok(Membership::of_consumer(metadata, group)),
                Ok(GroupsReply::Described(None)) => {}
                Ok(_) => return Err(unexpected()),
                Err(error) if error.code == ErrorCode::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        let group = crate::coordinators::share_group(call, metadata, name).await?;
        group.map(|group| Membership::of_share(metadata, group)).ok_or_else(|| crate::coordinators::missing(name))
    }

    fn of_share(metadata: &Metadata, group: ShareGroup) -> Membership {
        let all_of = |name: &String| Some((name.clone(), 0..metadata.topics.get(name)?.partitions.len() as i32));
        let members = group.members.iter().map(|(id, member)| Member {
            id: id.clone(),
            instance: None,
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            assigned: pairs(member.topics.iter().filter_map(all_of).collect()),
        });
        Membership {
            kind: GroupKind::Share,
            state: group.state(),
            protocol_type: "share".to_owned(),
            protocol: None,
            generation: group.epoch,
            members: members.collect(),
            deliveries: group.partitions.into_iter().map(|(key, it)| ((it.topic.clone(), key.index), it)).collect(),
        }
    }

    fn of_classic(Described { state, record }: Described) -> Membership {
        let members = record.members.into_iter().map(|(id, member)| Member {
            id,
            instance: member.instance,
            client_id: member.client_id,
            client_host: member.client_host,
            assigned: pairs(assigned_partitions(&member.assignment).unwrap_or_default()),
        });
        Membership {
            kind: GroupKind::Classic,
            state,
            protocol_type: record.protocol_type,
            protocol: record.protocol,
            generation: record.generation,
            deliveries: BTreeMap::new(),
            members: members.collect(),
        }
    }

    fn of_consumer(metadata: &Metadata, group: ConsumerDescribed) -> Membership {
        let names: BTreeMap<_, _> = metadata.topics.values().map(|topic| (topic.topic_id, &topic.name)).collect();
        let named = |(id, partitions)| Some((String::clone(names.get(&id)?), partitions));
        let members = group.members.into_iter().map(|(id, member)| Member {
            id,
            instance: member.metadata.instance_id,
            client_id: member.metadata.client_id,
            client_host: member.metadata.client_host,
            assigned: pairs(member.current.assigned.into_iter().filter_map(named).collect()),
        });
        Membership {
            kind: GroupKind::Consumer,
            state: group.group_state,
            protocol_type: "consumer".to_owned(),
            protocol: Some(group.assignor_name),
            generation: group.group_epoch,
            deliveries: BTreeMap::new(),
            members: members.collect(),
        }
    }
}

fn pairs(topics: BTreeMap<String, impl IntoIterator<Item = i32>>) -> Vec<(String, i32)> {
    topics.into_iter().flat_map(|(topic, all)| all.into_iter().map(move |index| (topic.clone(), index))).collect()
}
