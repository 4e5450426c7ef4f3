//! Answers the host.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base::ErrorCode;
use guest_protocol::limits::CALLS_MAX;
use guest_protocol::{Action, Answer, Frame, Numbered, Refusal, Request};
use wire::agent::{AgentMessage, HostMessage};

use crate::error::{Context, Error};
use crate::port::{self, Sender};
use crate::{boot, children, clock, commands, console, is_init, power, program, setup, threads, volumes};

pub fn run() -> Result<Infallible, Error> {
    let (sender, mut receiver) = boot::find_port().and_then(port::split).cannot("connect to the host")?;
    let sender = Arc::new(sender);
    threads::start(children::reap)?;
    if is_init() {
        if let Some(button) = power::find_button() {
            threads::start(|| power::watch_button(button))?;
        }
        threads::start(console::offer_shell)?;
    }
    sender.send(&Frame::Message(AgentMessage::Hello(boot::hello())));
    loop {
        match receiver.receive() {
            Frame::Message(message) => on_message(&sender, &message),
            Frame::Call(call) => on_call(&sender, call),
        }
    }
}

fn on_message(sender: &Sender, message: &HostMessage) {
    let answer = match *message {
        HostMessage::Hello { .. } => AgentMessage::Hello(boot::hello()),
        HostMessage::Ping { nonce } => {
            commands::expire();
            AgentMessage::Pong { nonce }
        }
        HostMessage::Stop => {
            power::shut_down(power::HOST_ASKS, program::stop_grace());
            AgentMessage::StopAck
        }
    };
    sender.send(&Frame::Message(answer));
}

fn on_call(sender: &Arc<Sender>, Numbered { number, body: request }: Numbered<Request>) {
    let reply = move |sender: &Sender, body| sender.send(&Frame::Call(Numbered { number, body }));
    // These never wait, and must work in a guest that cannot start another thread.
    if let Request::Uptime
    | Request::Halt
    | Request::Continue
    | Request::SetClock { .. }
    | Request::Stop { .. }
    | Request::Command { action: Action::Signal(_) | Action::Close, .. } = request
    {
        return reply(sender, answer(request));
    }
    let held = Arc::clone(sender);
    let started = if Arc::strong_count(sender) > CALLS_MAX {
        Err(Error::TooManyCalls)
    } else {
        threads::start(move || reply(&held, answer(request)))
    };
    if let Err(error) = started {
        reply(sender, Err(Refusal::new(ErrorCode::Busy, error.to_string())));
    }
}

fn answer(request: Request) -> Result<Answer, Refusal> {
    match request {
        Request::Watch { seen, log_offset } => return program::watch(&seen, log_offset),
        Request::Command { id, action } => return commands::act(id, action),
        Request::Uptime => return Ok(Answer::Uptime { us: clock::uptime_us() }),
        Request::VolumeUse => return Ok(Answer::VolumeUse(volumes::percentages_used())),
        Request::Setup(setup) => setup::apply(*setup),
        Request::Stop { grace_ms } => power::shut_down(power::HOST_ASKS, Duration::from_millis(grace_ms)),
        Request::SetClock { earliest_us, latest_us } => clock::set(earliest_us, latest_us)?,
        Request::Freeze { volume, limit_ms } => volumes::freeze(volume, Duration::from_millis(limit_ms))?,
        Request::Halt => crate::cloning::halt(),
        Request::Continue => crate::cloning::release(),
        Request::Thaw { volume } => volumes::thaw(volume)?,
        Request::Grow { volume, bytes } => volumes::grow(volume, bytes)?,
    }
    Ok(Answer::Done)
}
