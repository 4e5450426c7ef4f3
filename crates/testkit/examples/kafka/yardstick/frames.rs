//! Kafka's framing of requests and responses.

use std::io::{IoSlice, Read, Write};
use std::net::TcpStream;

use anyhow::anyhow;
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, decode_request_header_from_buffer};

pub const LENGTH_BYTES: usize = 4;
/// A producer has at most five requests of 1 MiB under way.
pub const ARRIVED_BYTES_MAX: usize = 6 << 20;

/// A socket's receive buffer. It is reused if the frames of one call are dropped before the next.
pub struct Inbox {
    buffer: Bytes,
    taken: usize,
    filled: usize,
}

impl Inbox {
    pub fn new() -> Inbox {
        Inbox { buffer: vec![0; ARRIVED_BYTES_MAX].into(), taken: 0, filled: 0 }
    }

    /// Reads once, and returns the complete frames with their lengths, or `None` if the peer has closed the connection.
    pub fn receive(&mut self, mut socket: &TcpStream) -> anyhow::Result<Option<Vec<Bytes>>> {
        let mut buffer = BytesMut::from(std::mem::take(&mut self.buffer));
        buffer.copy_within(self.taken..self.filled, 0);
        let rest = self.filled - self.taken;
        let read = socket.read(&mut buffer[rest..])?;
        *self = Inbox { buffer: buffer.freeze(), taken: 0, filled: rest + read };
        Ok((read > 0).then(|| std::iter::from_fn(|| self.take_frame()).collect()))
    }

    fn take_frame(&mut self) -> Option<Bytes> {
        let rest = &self.buffer[self.taken..self.filled];
        let frame = rest.get(..LENGTH_BYTES + u32::from_be_bytes(*rest.first_chunk()?) as usize)?;
        self.taken += frame.len();
        Some(self.buffer.slice_ref(frame))
    }
}

pub struct Request {
    pub key: ApiKey,
    pub version: i16,
    pub frame: Bytes,
    correlation_id: i32,
    body: Bytes,
}

impl Request {
    pub fn parse(frame: Bytes) -> anyhow::Result<Request> {
        let mut body = frame.slice(LENGTH_BYTES..);
        let header = decode_request_header_from_buffer(&mut body)?;
        let key = ApiKey::try_from(header.request_api_key).map_err(|()| anyhow!("the request's key is unknown"))?;
        Ok(Request { key, version: header.request_api_version, frame, correlation_id: header.correlation_id, body })
    }

    pub fn decode<T: Decodable>(&self) -> anyhow::Result<T> {
        T::decode(&mut self.body.clone(), self.version)
    }

    /// Appends the frame of a response to `output`.
    pub fn answer<T: Encodable + HeaderVersion>(&self, response: &T, output: &mut Vec<u8>) -> anyhow::Result<()> {
        self.answer_in(self.version, response, output)
    }

    pub fn answer_in<T: Encodable + HeaderVersion>(
        &self,
        version: i16,
        response: &T,
        output: &mut Vec<u8>,
    ) -> anyhow::Result<()> {
        let start = output.len();
        output.extend([0; LENGTH_BYTES]);
        ResponseHeader::default()
            .with_correlation_id(self.correlation_id)
            .encode(output, T::header_version(version))?;
        response.encode(output, version)?;
        let length = output.len() - start - LENGTH_BYTES;
        set_length(&mut output[start..], length);
        Ok(())
    }
}

pub fn set_length(field: &mut [u8], length: usize) {
    field[..LENGTH_BYTES].copy_from_slice(&(length as u32).to_be_bytes());
}

/// Sends the parts without copying them together.
pub fn send<'a>(mut socket: &TcpStream, parts: impl Iterator<Item = &'a [u8]>) -> anyhow::Result<()> {
    let mut parts: Vec<_> = parts.map(IoSlice::new).collect();
    let mut rest = parts.as_mut_slice();
    while !rest.is_empty() {
        let sent = socket.write_vectored(rest)?;
        IoSlice::advance_slices(&mut rest, sent);
    }
    Ok(())
}
