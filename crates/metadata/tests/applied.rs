//! What the released version made of commands, this one does, to the letter.
//!
//! Nodes of both apply the same log, and one's checkpoint replaces the other's state. Results, reasons and events are part
//! of that state: rewording one of them needs a new cluster version, as any other change of what a command does.

use std::fmt::Write as _;

use metadata::{Command, CommandResult, Metadata};

use crate::story;

/// Written by the code of release 0.1.0. It never changes: a later version gets a file of its own.
const VERSION_2: &str = include_str!("../fixtures/v2/applied.txt");
/// Written by the code of release 0.2.0.
const VERSION_3: &str = include_str!("../fixtures/v3/applied.txt");
/// Written by the code of release 0.3.0.
const VERSION_4: &str = include_str!("../fixtures/v4/applied.txt");
/// Written by the code of release 0.4.0.
const VERSION_5: &str = include_str!("../fixtures/v5/applied.txt");

/// Each command with its result and its events.
#[derive(Default)]
struct Transcript {
    text: String,
    published: u64,
}

impl Transcript {
    fn note(&mut self, command: &Command, result: &CommandResult, state: &Metadata) {
        let name: String = format!("{command:?}").chars().take_while(char::is_ascii_alphanumeric).collect();
        writeln!(self.text, "{} {name}: {result:?}", state.applied).expect("memory");
        for event in state.outbox.range(self.published + 1..) {
            writeln!(self.text, "    {}", event.1.json).expect("memory");
        }
        self.published = state.outbox_next - 1;
    }

    fn assert_is(mut self, state: &Metadata, released: &str) {
        for (name, bytes) in [("state", state.encode()), ("recovered", story::recovered(state).encode())] {
            writeln!(self.text, "{name}: {:016x} of {} bytes", digest(&bytes), bytes.len()).expect("memory");
        }
        let differs = self.text.lines().zip(released.lines()).find(|(now, then)| now != then);
        assert!(self.text == released, "now and then: {differs:#?}\nall of it:\n{}", self.text);
    }
}

#[test]
fn commands_do_what_they_did_in_the_release() {
    let mut transcript = Transcript::default();
    let state = story::tell(|command, result, state| transcript.note(command, result, state));
    transcript.assert_is(&state, VERSION_2);
}

#[test]
fn commands_of_version_3_do_what_they_did_in_its_release() {
    let before = story::tell(|_, _, _| {});
    let mut transcript = Transcript { text: String::new(), published: before.outbox_next - 1 };
    let state = story::tell_later(&before, |command, result, state| transcript.note(command, result, state));
    transcript.assert_is(&state, VERSION_3);
}

/// Apps and jobs are gone at the end of this story, so the state is compared after every command.
#[test]
fn commands_of_version_4_do_what_they_did_in_its_release() {
    let before = story::tell(|_, _, _| {});
    let mut transcript = Transcript { text: String::new(), published: before.outbox_next - 1 };
    let state = story::version_4::tell(&before, |command, result, state| {
        transcript.note(command, result, state);
        writeln!(transcript.text, "    state: {:016x}", digest(&state.encode())).expect("memory");
    });
    transcript.assert_is(&state, VERSION_4);
}

#[test]
fn commands_of_version_5_do_what_they_did_in_its_release() {
    let mut transcript = Transcript::default();
    let state = story::version_5::tell(|command, result, state| {
        transcript.note(command, result, state);
        let encoded = state.encode();
        assert!(Metadata::decode(&encoded).is_ok_and(|read| read == *state), "entry {} is not restored", state.applied);
        writeln!(transcript.text, "    state: {:016x}", digest(&encoded)).expect("memory");
    });
    transcript.assert_is(&state, VERSION_5);
}

fn digest(bytes: &[u8]) -> u64 {
    bytes.chunks(8).fold(0, |sum, chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        base::hash64(&[sum, u64::from_le_bytes(word)])
    })
}
