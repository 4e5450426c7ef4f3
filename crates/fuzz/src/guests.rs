//! The calls between host and guest agent. Inputs are the contents of frames: no mutant would pass a frame's checksum.

use guest_protocol::limits::CHUNK_BYTES_MAX;
use guest_protocol::{
    Action, Answer, Chunk, Exit, Frame, FromGuest, Numbered, Process, Refusal, Request, Setup, Status, ToGuest, Window,
};

pub(crate) fn answer(input: &[u8]) -> bool {
    let Ok(frame) = wire::decode::<FromGuest>(input) else { return false };
    assert_eq!(wire::decode(&wire::encode(&frame)).ok(), Some(frame));
    true
}

pub(crate) fn request(input: &[u8]) -> bool {
    let Ok(frame) = wire::decode::<ToGuest>(input) else { return false };
    if let Frame::Call(Numbered { body: Request::Watch { log_offset, .. }, .. }) = frame {
        let mut log = Window::starting_at(100);
        log.push(b"output", CHUNK_BYTES_MAX);
        log.discard_before(log_offset);
        assert_eq!(log.read(log_offset, CHUNK_BYTES_MAX).end(), log.end());
    }
    assert_eq!(wire::decode(&wire::encode(&frame)).ok(), Some(frame));
    true
}

pub(crate) fn answers() -> Vec<Vec<u8>> {
    let all = [
        Ok(Answer::Status { status: status(), log: chunk() }),
        Ok(Answer::Output { stdout: chunk(), stderr: chunk(), exit_code: Some(-1) }),
        Ok(Answer::Input { offset: u64::MAX, closed: true }),
        Ok(Answer::Uptime { us: u64::MAX }),
        Err(Refusal::new(base::ErrorCode::FailedPrecondition, "no")),
    ];
    all.map(|body| wire::encode(&FromGuest::Call(Numbered { number: 1, body })).to_vec()).into()
}

pub(crate) fn requests() -> Vec<Vec<u8>> {
    let process = Process { arguments: vec!["sh".into()], env: vec!["A=b".into()], ..Process::default() };
    let all = [
        Request::Setup(Box::new(Setup { program: process.clone(), ..Setup::default() })),
        Request::Watch { seen: status(), log_offset: 103 },
        Request::Command { id: "a".into(), action: Action::Start { process, terminal: None } },
        Request::Command { id: "a".into(), action: Action::Input { chunk: chunk(), end: true } },
    ];
    all.map(|body| wire::encode(&ToGuest::Call(Numbered { number: 1, body })).to_vec()).into()
}

fn status() -> Status {
    let exit = Some(Exit { code: 3, reason: "exited".into() });
    Status { ready: true, healthy: true, unhealthy: Some("slow".into()), exit, failing: Some("exited".into()) }
}

fn chunk() -> Chunk {
    Chunk { offset: u64::MAX, bytes: b"line\n".to_vec() }
}
