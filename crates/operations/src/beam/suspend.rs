//! `beam.suspend` and its inverse, `beam.resume`.

use beam::Affected;
use ports::{BeamRequest, Ports};
use rpc::{Call, Example, Method, Operation};

use super::{ProcessInput, act, text};

pub(super) fn suspend() -> Operation<Ports> {
    let run = |call: Call<Ports>, input: ProcessInput| async move {
        act(&call, &input, BeamRequest::Suspend(input.target())).await
    };
    let route = (Method::Post, "/v1/beam/suspend");
    super::for_operators(Operation::new("beam.suspend", "Suspend an Erlang process", route, run))
        .docs("It must be a gen_server or another OTP behaviour. Its messages queue up until `muster beam resume`.")
        .examples(&[Example { command: "muster beam suspend Shop.Mailer", says: "stop it from handling messages" }])
        .audited(ProcessInput::FIELDS)
        .positional(&["process"])
        .escaped_text(|it: Affected| text::affected("suspended", &it))
}

pub(super) fn resume() -> Operation<Ports> {
    let run = |call: Call<Ports>, input: ProcessInput| async move {
        act(&call, &input, BeamRequest::Resume(input.target())).await
    };
    let route = (Method::Post, "/v1/beam/resume");
    super::for_operators(Operation::new("beam.resume", "Resume a suspended Erlang process", route, run))
        .docs("It continues with the messages that have queued up.")
        .examples(&[Example { command: "muster beam resume Shop.Mailer", says: "let it handle messages again" }])
        .audited(ProcessInput::FIELDS)
        .positional(&["process"])
        .escaped_text(|it: Affected| text::affected("resumed", &it))
}
