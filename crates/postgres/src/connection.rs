//! Messages over a socket.

use std::io;

use bytes::BytesMut;
use pgwire::messages::{DecodeContext, Message, PgWireFrontendMessage, ProtocolVersion};
use query_protocol::limits::QUERY_BYTES_MAX;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::error::{Error, PROTOCOL_VIOLATION, Result};

/// Larger than a query, so that one just above its limit does not cost the connection.
const MESSAGE_BYTES_MAX: usize = 4 * QUERY_BYTES_MAX;
const FLUSH_BYTES: usize = 64 << 10;

pub(crate) struct Connection {
    pub stream: tls::Stream,
    pub context: DecodeContext,
    input: BytesMut,
    output: BytesMut,
}

impl Connection {
    pub fn new(stream: tls::Stream) -> Connection {
        Connection {
            stream,
            context: DecodeContext::new(ProtocolVersion::PROTOCOL3_0),
            input: BytesMut::new(),
            output: BytesMut::new(),
        }
    }

    pub async fn receive(&mut self) -> Result<PgWireFrontendMessage> {
        loop {
            if let Some(message) = PgWireFrontendMessage::decode(&mut self.input, &self.context)? {
                return Ok(message);
            }
            if self.input.len() > MESSAGE_BYTES_MAX {
                return Err(Error::new(
                    PROTOCOL_VIOLATION,
                    format!("a message may have at most {}", rpc::human::limit(MESSAGE_BYTES_MAX as u64)),
                ));
            }
            self.flush().await?;
            self.read().await?;
        }
    }

    async fn read(&mut self) -> io::Result<()> {
        self.input.reserve(4_096);
        if self.stream.read_buf(&mut self.input).await? == 0 {
            Err(io::ErrorKind::UnexpectedEof.into())
        } else {
            Ok(())
        }
    }

    /// Waits until the client has gone. Messages that it sends meanwhile are kept.
    pub async fn closed(&mut self) -> Error {
        while self.input.len() <= MESSAGE_BYTES_MAX {
            if let Err(error) = self.read().await {
                return error.into();
            }
        }
        std::future::pending().await
    }

    /// The message leaves at the latest when the next one is waited for.
    pub async fn send(&mut self, message: impl Message) -> Result<()> {
        message.encode(&mut self.output)?;
        if self.output.len() >= FLUSH_BYTES { self.flush().await } else { Ok(()) }
    }

    pub async fn flush(&mut self) -> Result<()> {
        self.stream.write_all_buf(&mut self.output).await?;
        Ok(self.stream.flush().await?)
    }

    pub async fn close_with(&mut self, error: &Error) {
        if self.send(error.response("FATAL")).await.is_ok() && self.flush().await.is_ok() {
            let _ = self.stream.shutdown().await;
        }
    }
}
