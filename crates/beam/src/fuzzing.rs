//! Entry points for the crate `fuzz`. Each returns whether the input was accepted, and panics if a promise is broken.

use crate::protocol::signal::{self, Action, Signal};
use crate::protocol::{epmd, handshake};
use crate::term::codec::{Malformed, Reader, encode};
use crate::term::parse::{self, Language};
use crate::term::{Pid, Term, json};

const TERMS: &[&str] = &[
    r#"{join, [{function, {'Elixir.A', b, 1}}, <<"é\e"/utf8, 1>>, {name, true}, <0.1.2>]}"#,
    r#"#{a => [1.5e3, -70000, 16#ffffffffffffffffff | $b], "c\x{41}" => {}}"#,
    r#"%My.User{name: "\u00e9", tags: [:"a b", 'c', ?d, ok?: 0x1F], pid: #PID<0.1.0>}"#,
];

/// What a node or EPMD sends: a frame without its length, a challenge, or a list of names.
#[must_use]
pub fn read_message(input: &[u8]) -> bool {
    let action = signal::on_frame(input);
    if let Ok(Action::Deliver(_, Signal::Message(term) | Signal::Exit(term))) = &action {
        check(term);
    }
    action.is_ok() || handshake::parse_challenge(input).is_ok() || epmd::parse_names(input).is_some()
}

/// Valid inputs of [`read_message()`].
#[must_use]
pub fn messages() -> Vec<Vec<u8>> {
    let pid = Pid { node: "a@h".into(), id: 1, serial: 2, creation: 3 };
    let terms = TERMS.iter().map(|text| parse::term(text, Language::Erlang).expect("the examples are valid"));
    let signals = [signal::exit(&pid, &pid), signal::spawn_link(&pid, Term::Float(1.0))];
    let frames = terms.map(|term| signal::send(&pid, term)).chain(signals).map(|frame| frame[4..].to_vec());
    frames.chain([b"NflagflagchalCREA\0\x03a@h".to_vec(), b"\0\0\x11\x11name a at port 1\n".to_vec()]).collect()
}

/// What a user writes: a term or a function.
#[must_use]
pub fn read_text(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let terms = [Language::Erlang, Language::Elixir].map(|first| parse::term(&text, first).inspect(check));
    parse::function(&text).is_ok() || terms[0].is_ok()
}

/// Valid inputs of [`read_text()`].
#[must_use]
pub fn texts() -> Vec<Vec<u8>> {
    TERMS.iter().chain(&["lists:seq/2", "My.Repo.get!(1, a: 2)"]).map(|text| text.as_bytes().to_vec()).collect()
}

fn check(term: &Term) {
    // A string becomes a list, which has one more level.
    let again = Reader::new(&encode(term)).term();
    assert!(again.as_ref() == Ok(term) || again == Err(Malformed::TooLarge), "{term:?} became {again:?}");
    assert!(!json::text(term, "a@h").contains(|c: char| c.is_control() && c != '\n'));
    assert!(json::report::<serde_json::Value>(term, "a@h").is_ok());
}
