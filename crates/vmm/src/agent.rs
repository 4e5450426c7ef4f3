//! The host's end of the connection to a guest agent, served by a task of its own.
//!
//! Nothing that arrives is trusted: frames and the work to find them are bounded (`wire::agent`), texts are truncated, and
//! a guest that sends without pause waits for the supervisor, not the other way round.

use std::time::Duration;

use guest_protocol::{Frame, FromGuest, ToGuest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use wire::agent::{AGENT_PROTOCOL_VERSION, AgentHello, AgentMessage, FrameReader, HostMessage, encode_frame};

use crate::guest::Calls;

/// Messages that wait in either direction.
const QUEUE: usize = 16;
/// How long the rest of a frame may take.
const FRAME_WITHIN: Duration = Duration::from_secs(3);
/// After each frame that no call waits for.
const UNASKED_PAUSE: Duration = Duration::from_millis(2);
const READ_BYTES: usize = 64 << 10;
/// A text from a guest.
const TEXT_BYTES_MAX: usize = 256;

/// The connection. Dropping it ends the task.
pub(crate) struct AgentLink {
    pub(crate) calls: Calls,
    to_guest: mpsc::Sender<ToGuest>,
    from_guest: mpsc::Receiver<AgentMessage>,
}

impl AgentLink {
    /// Serves `stream`, beginning with a hello, which waits in the port until the guest has opened it.
    pub(crate) fn new(stream: UnixStream) -> AgentLink {
        let (to_guest, to_guest_queue) = mpsc::channel(QUEUE);
        let (from_guest_queue, from_guest) = mpsc::channel(QUEUE);
        let calls = Calls::new(to_guest.clone());
        let answers = calls.clone();
        tokio::spawn(async move {
            if let Err(error) = serve(stream, to_guest_queue, from_guest_queue, answers).await {
                tracing::debug!(%error, "a guest agent's port is closed");
            }
        });
        let link = AgentLink { calls, to_guest, from_guest };
        link.send(HostMessage::Hello { protocol: AGENT_PROTOCOL_VERSION });
        link
    }

    /// Sends a message, or drops it if the guest is not reading: nothing here waits for a guest.
    pub(crate) fn send(&self, message: HostMessage) {
        if let Err(error) = self.to_guest.try_send(Frame::Message(message)) {
            tracing::debug!(%error, "the guest agent takes no messages");
        }
    }

    /// The next message, or none once the port is closed. Dropping the future loses nothing.
    pub(crate) async fn next(&mut self) -> Option<AgentMessage> {
        self.from_guest.recv().await
    }
}

async fn serve(
    stream: UnixStream,
    mut to_guest: mpsc::Receiver<ToGuest>,
    from_guest: mpsc::Sender<AgentMessage>,
    calls: Calls,
) -> std::io::Result<()> {
    let (mut reader, mut writer) = stream.into_split();
    // Separate from reading, because otherwise nothing would be received from a guest that does not read.
    let write = async {
        while let Some(message) = to_guest.recv().await {
            match encode_frame(&message) {
                Ok(frame) => writer.write_all(&frame).await?,
                Err(error) => tracing::warn!(%error, "a call cannot be sent to a guest agent"),
            }
        }
        Ok(())
    };
    let read = async {
        let mut frames = FrameReader::new();
        let mut chunk = vec![0; READ_BYTES];
        loop {
            let limit = if frames.is_partial() { FRAME_WITHIN } else { Duration::from_secs(3600) };
            let skipped = frames.skipped();
            match tokio::time::timeout(limit, reader.read(&mut chunk)).await {
                Ok(Ok(0)) => return Ok(()),
                Ok(count) => frames.push(&chunk[..count?]),
                Err(_) => frames.abandon_partial(),
            }
            while let Some(frame) = frames.next_message::<FromGuest>().transpose() {
                let awaited = match frame {
                    Ok(Frame::Call(answer)) => calls.on_answer(answer),
                    Ok(Frame::Message(message)) => {
                        from_guest.send(message).await.map_err(std::io::Error::other)?;
                        false
                    }
                    Err(error) => {
                        tracing::debug!(%error, "a guest agent's message is not understood");
                        false
                    }
                };
                if !awaited {
                    tokio::time::sleep(UNASKED_PAUSE).await;
                }
            }
            if frames.skipped() > skipped {
                // Garbage is read at 1 MB a second.
                tokio::time::sleep(Duration::from_micros(frames.skipped() - skipped)).await;
            }
        }
    };
    tokio::select! {
        done = write => done,
        done = read => done,
        () = from_guest.closed() => Ok(()),
    }
}

/// A guest's text, truncated and without control characters.
pub(crate) fn printable(text: &str) -> String {
    let mut clean: String = text.chars().filter(|char| !char.is_control()).take(TEXT_BYTES_MAX).collect();
    clean.truncate(clean.floor_char_boundary(TEXT_BYTES_MAX));
    clean
}

/// What a guest says about itself, with [`printable`] texts.
pub(crate) fn agent_info(hello: &AgentHello) -> AgentHello {
    AgentHello {
        version: printable(&hello.version),
        boot_id: printable(&hello.boot_id),
        kernel: printable(&hello.kernel),
        ..*hello
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn both_ends_are_heard_through_garbage() {
        let (ours, mut guest) = UnixStream::pair().unwrap();
        let mut link = AgentLink::new(ours);
        let mut frames = FrameReader::new();
        let mut chunk = [0; 256];
        let count = guest.read(&mut chunk).await.unwrap();
        frames.push(&chunk[..count]);
        assert_eq!(frames.next_message(), Ok(Some(HostMessage::Hello { protocol: AGENT_PROTOCOL_VERSION })));

        guest.write_all(b"login: \xff").await.unwrap();
        guest.write_all(&encode_frame(&AgentMessage::Pong { nonce: 5 }).unwrap()).await.unwrap();
        assert_eq!(link.next().await.unwrap(), AgentMessage::Pong { nonce: 5 });
    }

    #[tokio::test(start_paused = true)]
    async fn half_a_frame_hides_the_next_for_a_moment_only() {
        let (ours, mut guest) = UnixStream::pair().unwrap();
        let mut link = AgentLink::new(ours);
        let frame = encode_frame(&AgentMessage::Pong { nonce: 1 }).unwrap();
        guest.write_all(&frame[..frame.len() - 1]).await.unwrap();
        guest.write_all(&encode_frame(&AgentMessage::StopAck).unwrap()[..13]).await.unwrap();
        guest.write_all(&encode_frame(&AgentMessage::Pong { nonce: 2 }).unwrap()).await.unwrap();
        assert_eq!(link.next().await.unwrap(), AgentMessage::Pong { nonce: 2 });
    }

    #[test]
    fn a_guests_texts_are_cut_and_printable() {
        let hello = AgentHello { version: "\u{1b}[31m".into(), kernel: "é".repeat(4000), ..Default::default() };
        let info = agent_info(&hello);
        assert_eq!(info.version, "[31m");
        assert!(info.kernel.len() <= TEXT_BYTES_MAX);
    }
}
