//! The signals between connected nodes, as frames.

use crate::term::codec::{Malformed, Reader, encode, reference};
use crate::term::{Pid, Term, atom, integer, list, tuple};

/// An empty frame, which keeps the connection alive.
pub(crate) const TICK: [u8; 4] = [0; 4];

const PASS_THROUGH: u8 = 112;
const SEND: u32 = 2;
const EXIT: u32 = 3;
const REG_SEND: u32 = 6;
const SEND_TT: u32 = 12;
const EXIT_TT: u32 = 13;
const MONITOR_P: u32 = 19;
const MONITOR_P_EXIT: u32 = 21;
const SPAWN_REQUEST: u32 = 29;
const SPAWN_REQUEST_TT: u32 = 30;
const SPAWN_REPLY: u32 = 31;
const UNLINK_ID: u32 = 35;
const UNLINK_ID_ACK: u32 = 36;

/// What one of muster's pids receives.
pub(crate) enum Signal {
    Spawned(Pid),
    Message(Term),
    /// The linked process has ended, or could not be spawned.
    Exit(Term),
}

/// What to do about a frame.
pub(crate) enum Action {
    Deliver(Pid, Signal),
    Reply(Vec<u8>),
    Ignore,
}

/// `body` is a frame without its length.
pub(crate) fn on_frame(body: &[u8]) -> Result<Action, Malformed> {
    if body.is_empty() {
        return Ok(Action::Reply(TICK.into()));
    }
    let mut reader = Reader::new(body);
    reader.tag(PASS_THROUGH)?;
    let control = reader.term()?;
    let [kind, fields @ ..] = control.fields() else { return Ok(Action::Ignore) };
    let reply = |control| Action::Reply(frame(&[control]));
    Ok(match (kind.as_u32().unwrap_or_default(), fields) {
        (SEND | SEND_TT, [_, Term::Pid(to), ..]) => Action::Deliver(to.clone(), Signal::Message(reader.term()?)),
        (SPAWN_REPLY, [_, Term::Pid(to), _, Term::Pid(pid)]) => {
            Action::Deliver(to.clone(), Signal::Spawned(pid.clone()))
        }
        (SPAWN_REPLY | EXIT | EXIT_TT, [_, Term::Pid(to), .., reason]) => {
            Action::Deliver(to.clone(), Signal::Exit(reason.clone()))
        }
        // Code that addresses all connected nodes must get an error from muster instead of waiting forever.
        (SPAWN_REQUEST | SPAWN_REQUEST_TT, [id, from, ..]) => {
            reply(tuple([integer(SPAWN_REPLY), id.clone(), from.clone(), integer(0), atom("notsup")]))
        }
        (MONITOR_P, [from, to @ Term::Atom(name), id]) if name != "net_kernel" => {
            reply(tuple([integer(MONITOR_P_EXIT), to.clone(), from.clone(), id.clone(), atom("noproc")]))
        }
        (UNLINK_ID, [id, from, to]) => reply(tuple([integer(UNLINK_ID_ACK), id.clone(), to.clone(), from.clone()])),
        (REG_SEND, [_, _, Term::Atom(name)]) if name == "net_kernel" => {
            answer_ping(&reader.term()?).map_or(Action::Ignore, Action::Reply)
        }
        _ => Action::Ignore,
    })
}

/// `net_adm:ping/1` waits for this answer without a timeout.
fn answer_ping(message: &Term) -> Option<Vec<u8>> {
    let ("$gen_call", [from, request]) = message.tagged()? else { return None };
    let ([Term::Pid(caller), tag], ("is_auth", _)) = (from.fields(), request.tagged()?) else { return None };
    Some(send(caller, tuple([tag.clone(), atom("yes")])))
}

pub(crate) fn send(to: &Pid, message: Term) -> Vec<u8> {
    frame(&[tuple([integer(SEND), atom(""), Term::Pid(to.clone())]), message])
}

/// Tells `to` that `from`, to which it is linked, has ended.
pub(crate) fn exit(from: &Pid, to: &Pid) -> Vec<u8> {
    frame(&[tuple([integer(EXIT), Term::Pid(from.clone()), Term::Pid(to.clone()), atom("shutdown")])])
}

/// Spawns a process, linked to `from`, that evaluates `expression`. Its priority is high so that it can enforce a deadline
/// on an overloaded node.
pub(crate) fn spawn_link(from: &Pid, expression: Term) -> Vec<u8> {
    let (id, from) = (reference(from), Term::Pid(from.clone()));
    let function = tuple([atom("erl_eval"), atom("expr"), integer(3)]);
    let options = list([atom("link"), tuple([atom("priority"), atom("high")])]);
    let control = tuple([integer(SPAWN_REQUEST), id, from.clone(), from, function, options]);
    frame(&[control, list([expression, Term::Map(Vec::new()), atom("none")])])
}

fn frame(terms: &[Term]) -> Vec<u8> {
    let body = terms.iter().map(encode).collect::<Vec<_>>().concat();
    let length = u32::try_from(1 + body.len()).expect("terms come from bounded input");
    [&length.to_be_bytes()[..], &[PASS_THROUGH], &body].concat()
}
