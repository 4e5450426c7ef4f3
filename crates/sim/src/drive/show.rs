//! Events and effects as lines of a trace.

use base::{GroupId, hash64};
use bytes::Bytes;
use engine::{Effect, Event};
use multiraft::Role;
use wire::{Entry, PeerMessage};

pub(super) fn show_role(group: GroupId, role: Role, term: u64) -> String {
    let what = match role {
        Role::Leader => "leads",
        Role::PreCandidate => "asks whether to stand for",
        Role::Candidate => "stands for",
        Role::Follower => "follows in",
    };
    format!("{what} g{group}, term {term}")
}

pub(super) fn show_event(event: &Event) -> String {
    match event {
        Event::Tick => "<- tick".into(),
        Event::Disk { op, result } => {
            let result = match result {
                Ok(journal::DiskDone::Data(data)) => format!("{} bytes #{:08x}", data.len(), crc32c::crc32c(data)),
                other => format!("{other:?}"),
            };
            format!("<- disk {} {result}", op.0)
        }
        Event::Peer { from, messages } => format!("<- peer {from}{}", show_messages(messages)),
        Event::Image { .. } | Event::Request { request: engine::Request::Volume { .. }, .. } => {
            shorten(format!("<- {event:?}"))
        }
        other => format!("<- {other:?}"),
    }
}

pub(super) fn show_effect(effect: &Effect) -> String {
    match effect {
        Effect::Disk(op) => format!("-> disk {} {}", op.id.0, show_disk(&op.kind)),
        Effect::Send { to, channel, messages } => format!("-> {channel:?} to {to}{}", show_messages(messages)),
        Effect::Publish { group, update } => {
            let batches: Vec<_> = update
                .committed
                .iter()
                .map(|b| format!("{}..={} at {}", b.base_offset, b.last_offset, b.index))
                .collect();
            let (high, epoch, reset) = (update.high_watermark, update.leader_epoch, update.reset);
            format!("-> publish {group} to {high} epoch {epoch:?} reset {reset:?} {}", batches.join(" "))
        }
        Effect::Metadata { at_once } => format!("-> metadata, at once: {at_once}"),
        Effect::Members { members, departed } => {
            let ids: Vec<_> = members.iter().map(|it| it.node).collect();
            format!("-> members {ids:?}, {} departed", departed.len())
        }
        Effect::Applied { group, entry } => {
            let Entry { index, term, kind, data } = entry;
            let content = match kind {
                wire::EntryKind::Membership => format!("{:?}", wire::decode::<wire::MembershipChange>(data).ok()),
                _ => format!("#{:016x}", digest(data)),
            };
            format!("-> applied {group} index {index} term {term} {kind:?} {content}")
        }
        Effect::Reply { id, outcome: Ok(engine::Reply::Status(_)) } => format!("-> reply {id} with a status"),
        other => format!("-> {}", shorten(format!("{other:?}"))),
    }
}

fn show_disk(kind: &journal::DiskOpKind) -> String {
    match kind {
        journal::DiskOpKind::Write { file, offset, data, .. } => {
            let crc = data.iter().fold(0, |crc, part| crc32c::crc32c_append(crc, part));
            let bytes: usize = data.iter().map(Bytes::len).sum();
            format!("{} {file:?} at {offset}, {bytes} bytes #{crc:08x}", crate::disk::name(kind))
        }
        other => format!("{other:?}"),
    }
}

fn show_messages(messages: &[PeerMessage]) -> String {
    messages.iter().map(|message| format!(" [{}]", show_message(message))).collect()
}

fn show_message(message: &PeerMessage) -> String {
    match message {
        PeerMessage::Raft { group, message: m } => {
            let entries: Vec<u64> = m.entries.iter().map(|entry| entry.index).collect();
            format!(
                "g{group} {:?} {}->{} t{} lt{} i{} c{} e{entries:?}{}",
                m.kind,
                m.from,
                m.to,
                m.term,
                m.log_term,
                m.index,
                m.commit,
                if m.reject { " reject" } else { "" }
            )
        }
        PeerMessage::Forward(forward) => format!("forward {} #{:016x}", forward.id, digest(&forward.body)),
        PeerMessage::ForwardReply(reply) => format!("forward reply {} #{:016x}", reply.id, digest(&reply.body)),
        PeerMessage::CheckpointChunk(chunk) => {
            format!("checkpoint chunk g{} i{} at {} of {}", chunk.group, chunk.index, chunk.offset, chunk.total)
        }
        other => shorten(format!("{other:?}")),
    }
}

fn digest(bytes: &[u8]) -> u64 {
    hash64(&[u64::from(crc32c::crc32c(bytes)), bytes.len() as u64])
}

/// Long texts end in their digest, so that a trace stays readable and still shows every difference.
fn shorten(text: String) -> String {
    match text.char_indices().nth(400) {
        Some((cut, _)) => format!("{}... #{:016x}", &text[..cut], digest(text.as_bytes())),
        None => text,
    }
}
