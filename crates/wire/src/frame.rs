//! What one write to a peer carries. Large entries pass through in both directions without being copied.

use std::convert::Infallible;

use bytes::Bytes;

use crate::blob::{SHARED_BYTES_MIN, Source};
use crate::codec::{FORMAT, WireError, strip_format};
use crate::{Entry, PeerMessage};

/// Of the length before each message of a frame.
const LENGTH_BYTES: usize = 4;
/// Entries of several groups share a frame's memory only if it is at most this many times their own.
const PINNED_FACTOR_MAX: usize = 4;

/// The messages of one flush.
///
/// ```text
/// | format: 1 byte | length: u32 LE | message: CBOR | length | message | ...
/// ```
///
/// Each message has its length, so that one of a kind that the reader does not know costs neither its neighbours nor the
/// connection: a newer node may say more than an older one understands.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PeerFrame {
    pub messages: Vec<PeerMessage>,
    /// Messages that were left out, because they are, or hold, something of a kind that this version does not know.
    pub unknown: u64,
}

impl PeerFrame {
    /// The messages as one frame, in one piece.
    #[must_use]
    pub fn encode(messages: &[PeerMessage]) -> Bytes {
        PeerFrame::encode_parts(messages).concat().into()
    }

    /// The same in pieces, which share the memory of large entries.
    ///
    /// # Panics
    /// If a message has 4 GiB or more: every message is bounded far below that.
    #[must_use]
    pub fn encode_parts(messages: &[PeerMessage]) -> Vec<Bytes> {
        let mut out = Parts { copied: vec![FORMAT], ..Parts::default() };
        for message in messages {
            let at = out.copied.len();
            out.copied.extend_from_slice(&[0; LENGTH_BYTES]);
            out.entries = message.entries();
            out.written = 0;
            minicbor::encode(message, &mut out).expect("encoding into memory cannot fail");
            let length = u32::try_from(out.written).expect("a message is far below 4 GiB");
            out.copied[at..at + LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
        }
        out.finish()
    }

    /// Reads a frame.
    ///
    /// # Errors
    /// Another format, a length that does not fit, or a message of a known kind that is not what it should be.
    pub fn decode(bytes: &[u8]) -> Result<PeerFrame, WireError> {
        decode_from(bytes, &mut ())
    }

    /// The same, with large entries that share the frame's memory.
    ///
    /// Caches count an entry's own bytes, but it keeps the whole frame in memory. Entries of one group leave the cache together.
    /// Of several groups, a small entry could outlive the rest for long, so it is copied.
    ///
    /// # Errors
    /// As [`PeerFrame::decode`].
    pub fn decode_shared(bytes: &Bytes) -> Result<PeerFrame, WireError> {
        let mut frame = decode_from(bytes, &mut bytes.clone())?;
        let mut appends: Vec<_> = frame.messages.iter_mut().filter_map(entries_of_group).collect();
        if appends.windows(2).any(|pair| pair[0].0 != pair[1].0) {
            for (_, entries) in &mut appends {
                if entries.iter().map(|entry| entry.data.len()).sum::<usize>() * PINNED_FACTOR_MAX < bytes.len() {
                    let shared = entries.iter_mut().filter(|entry| entry.data.len() >= SHARED_BYTES_MIN);
                    shared.for_each(|entry| entry.data = Bytes::copy_from_slice(&entry.data));
                }
            }
        }
        Ok(frame)
    }
}

fn entries_of_group(message: &mut PeerMessage) -> Option<(base::GroupId, &mut [Entry])> {
    match message {
        PeerMessage::Raft { group, message } if !message.entries.is_empty() => Some((*group, &mut message.entries)),
        PeerMessage::RecordsPart(part) => Some((part.pull.group, &mut part.batches)),
        _ => None,
    }
}

/// A writer that recognizes the data of entries by its address, and refers to it instead of copying it.
#[derive(Default)]
struct Parts<'a> {
    copied: Vec<u8>,
    /// Each with its place in `copied`.
    shared: Vec<(usize, Bytes)>,
    /// Those of the current message that may still come.
    entries: &'a [Entry],
    /// Of the current message.
    written: usize,
}

impl minicbor::encode::Write for Parts<'_> {
    type Error = Infallible;

    fn write_all(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        self.written += bytes.len();
        let is_it = |entry: &Entry| std::ptr::eq(&*entry.data, bytes);
        match (bytes.len() >= SHARED_BYTES_MIN).then(|| self.entries.iter().position(is_it)).flatten() {
            Some(at) => {
                self.shared.push((self.copied.len(), self.entries[at].data.clone()));
                self.entries = &self.entries[at + 1..];
            }
            None => self.copied.extend_from_slice(bytes),
        }
        Ok(())
    }
}

impl Parts<'_> {
    fn finish(self) -> Vec<Bytes> {
        let (copied, mut from) = (Bytes::from(self.copied), 0);
        let mut parts = Vec::with_capacity(2 * self.shared.len() + 1);
        for (at, data) in self.shared {
            parts.extend([copied.slice(from..at), data]);
            from = at;
        }
        parts.extend((from < copied.len()).then(|| copied.slice(from..)));
        parts
    }
}

fn decode_from(bytes: &[u8], source: &mut impl Source) -> Result<PeerFrame, WireError> {
    let malformed = |reason: &str| WireError::Malformed { what: "PeerFrame", reason: reason.to_owned() };
    let mut rest = strip_format(bytes)?;
    let mut frame = PeerFrame::default();
    while !rest.is_empty() {
        let (length, after) =
            rest.split_first_chunk::<LENGTH_BYTES>().ok_or_else(|| malformed("it ends inside a length"))?;
        let length = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
        let (message, after) = after.split_at_checked(length).ok_or_else(|| malformed("it ends inside a message"))?;
        match decode_message(message, source)? {
            Some(message) => frame.messages.push(message),
            None => frame.unknown += 1,
        }
        rest = after;
    }
    Ok(frame)
}

/// `None`: of an unknown kind.
fn decode_message<S: Source>(bytes: &[u8], source: &mut S) -> Result<Option<PeerMessage>, WireError> {
    let mut decoder = minicbor::Decoder::new(bytes);
    match decoder.decode_with::<S, PeerMessage>(source) {
        Ok(message) => match bytes.len() - decoder.position() {
            0 => Ok(Some(message)),
            left => Err(WireError::TrailingBytes(left)),
        },
        Err(error) if error.is_unknown_variant() => Ok(None),
        Err(error) => Err(WireError::Malformed { what: "PeerMessage", reason: error.to_string() }),
    }
}

#[cfg(test)]
mod tests {
    use base::GroupId;

    use super::*;
    use crate::{EntryKind, Gossip, Members, RecordsPart, RecordsPull};

    const LARGE: usize = SHARED_BYTES_MIN;

    fn with_entries(group: u64, sizes: &[usize]) -> PeerMessage {
        let entry =
            |size: &usize| Entry { index: 2, term: 1, kind: EntryKind::Batch, data: vec![*size as u8; *size].into() };
        let pull = RecordsPull { group: GroupId(group), index: 1, round: 0, from: 2 };
        PeerMessage::RecordsPart(RecordsPart {
            pull,
            batches: sizes.iter().map(entry).collect(),
            last: true,
            first_offset: 0,
        })
    }

    #[test]
    fn large_entries_are_sent_from_their_own_memory_as_the_same_bytes() {
        let messages = [with_entries(1, &[0, LARGE + 1, 9, LARGE]), gossip(), with_entries(2, &[LARGE + 2])];
        let whole = messages.each_ref().map(|message| minicbor::to_vec(message).expect("memory"));
        let parts = PeerFrame::encode_parts(&messages);
        assert!(parts.concat() == frame(&whole.each_ref().map(Vec::as_slice)));
        let is_sent = |entry: &Entry| parts.iter().any(|part| std::ptr::eq(&**part, &*entry.data));
        assert_eq!(
            messages.iter().flat_map(PeerMessage::entries).map(is_sent).collect::<Vec<_>>(),
            [false, true, false, true, true]
        );
    }

    #[test]
    fn entries_share_a_frame_unless_they_would_keep_much_more_than_themselves_in_memory() {
        let shared = |messages: &[PeerMessage]| {
            let bytes = PeerFrame::encode(messages);
            let read = PeerFrame::decode_shared(&bytes).expect("readable").messages;
            assert!(read == messages);
            let inside = |entry: &Entry| bytes.as_ptr_range().contains(&entry.data.as_ptr());
            read.iter().flat_map(PeerMessage::entries).map(inside).collect::<Vec<_>>()
        };
        assert_eq!(shared(&[with_entries(1, &[9, LARGE]), with_entries(1, &[9 * LARGE])]), [false, true, true]);
        assert_eq!(shared(&[with_entries(1, &[9, LARGE]), with_entries(2, &[9 * LARGE])]), [false, false, true]);
    }

    /// A frame of messages that are given as CBOR.
    fn frame(messages: &[&[u8]]) -> Vec<u8> {
        let length = |message: &&[u8]| u32::try_from(message.len()).expect("short").to_le_bytes();
        let framed = |message: &&[u8]| [length(message).as_slice(), message].concat();
        [vec![FORMAT], messages.iter().flat_map(framed).collect()].concat()
    }

    fn gossip() -> PeerMessage {
        PeerMessage::Gossip(Gossip { meta_applied: 7, ..Gossip::default() })
    }

    #[test]
    fn frames_round_trip() {
        for messages in [vec![], vec![gossip()], vec![gossip(), PeerMessage::Members(Members::default())]] {
            let read = PeerFrame::decode(&PeerFrame::encode(&messages));
            assert_eq!(read, Ok(PeerFrame { messages, unknown: 0 }));
        }
    }

    #[test]
    fn a_message_of_an_unknown_kind_costs_only_itself() {
        let known = minicbor::to_vec(gossip()).expect("memory");
        // Kind 99 with a map inside; and a Raft message of kind 77.
        let unknown: &[u8] = &[0x82, 0x18, 99, 0x81, 0xa1, 1, 2];
        let inside: &[u8] = &[0x82, 0, 0x82, 0, 0x81, 0x18, 77];
        let read = PeerFrame::decode(&frame(&[unknown, &known, inside, &known])).expect("readable");
        assert_eq!(read, PeerFrame { messages: vec![gossip(), gossip()], unknown: 2 });
    }

    #[test]
    fn a_damaged_frame_is_refused_as_a_whole() {
        let known = minicbor::to_vec(gossip()).expect("memory");
        let malformed = |bytes: &[u8]| assert!(matches!(PeerFrame::decode(bytes), Err(WireError::Malformed { .. })));
        malformed(&frame(&[&known[..3]]));
        malformed(&frame(&[&[]]));
        malformed(&frame(&[&known])[..7]);
        malformed(&[FORMAT, 1, 0]);
        assert_eq!(PeerFrame::decode(&[]), Err(WireError::Empty));
        assert_eq!(PeerFrame::decode(&[9]), Err(WireError::UnknownFormat(9)));
        let trailing = [known.as_slice(), &[0]].concat();
        assert_eq!(PeerFrame::decode(&frame(&[&trailing])), Err(WireError::TrailingBytes(1)));
    }
}
