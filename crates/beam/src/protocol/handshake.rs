//! The handshake: names and capabilities, then each side proves that it has the cookie.
//!
//! A node that refuses mostly just hangs up, so the cause is told by how far the handshake got.

use std::io;

use subtle::ConstantTimeEq;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Stream, tls};
use crate::error::printable;
use crate::limits::HANDSHAKE_BYTES_MAX;
use crate::term::codec::{Malformed, Reader};
use crate::{Config, ConnectError, NodeName};

const SPAWN: u64 = 1 << 32;

/// Without PUBLISHED muster is hidden. Without DIST_HDR_ATOM_CACHE and FRAGMENTS, each frame is one whole message.
const FLAGS: u64 = 0x4 // EXTENDED_REFERENCES
    | 0x8 // DIST_MONITOR
    | 0x10 // FUN_TAGS
    | 0x20 // DIST_MONITOR_NAME
    | 0x80 // NEW_FUN_TAGS
    | 0x100 // EXTENDED_PIDS_PORTS
    | 0x200 // EXPORT_PTR_TAG
    | 0x400 // BIT_BINARIES
    | 0x800 // NEW_FLOATS
    | 0x4000 // SMALL_ATOM_TAGS
    | 0x1_0000 // UTF8_ATOMS
    | 0x2_0000 // MAP_TAG
    | 0x4_0000 // BIG_CREATION
    | 0x100_0000 // HANDSHAKE_23
    | 0x200_0000 // UNLINK_ID
    | 0x400_0000 // MANDATORY_25_DIGEST
    | 0x4_0000_0000 // V4_NC
    | SPAWN;

/// The first two bytes of a TLS alert, read as a length.
const TLS_ALERT: usize = 0x1503;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfNameInUse {
    Fail,
    /// The name is ours, and the node has not yet noticed that our previous connection is gone.
    Replace,
}

pub(super) struct Handshake<'a> {
    pub stream: Box<dyn Stream>,
    pub config: &'a Config,
    pub node: &'a NodeName,
    pub if_name_in_use: IfNameInUse,
}

/// One incarnation of a node.
#[derive(Clone)]
pub(crate) struct Identity {
    pub name: String,
    pub creation: u32,
}

pub(crate) struct Established {
    pub stream: Box<dyn Stream>,
    pub own: Identity,
    pub peer: Identity,
}

pub(crate) struct Challenge {
    flags: u64,
    number: u32,
    peer: Identity,
}

pub(crate) fn parse_challenge(message: &[u8]) -> Result<Challenge, Malformed> {
    let mut reader = Reader::new(message);
    reader.tag(b'N')?;
    let (flags, number, creation) = (reader.number(8)?, reader.u32()?, reader.u32()?);
    let name = printable(&String::from_utf8_lossy(reader.sized(2)?), false);
    Ok(Challenge { flags, number, peer: Identity { name, creation } })
}

fn protocol(reason: impl ToString) -> ConnectError {
    ConnectError::Protocol { reason: reason.to_string() }
}

impl Handshake<'_> {
    pub(super) async fn run(mut self) -> Result<Established, ConnectError> {
        let name: NodeName = self.config.own_name_for(self.node).parse().map_err(protocol)?;
        // Creations 0 to 3 are reserved.
        let own = Identity { name: name.to_string(), creation: getrandom::u32().map_err(protocol)?.max(4) };
        self.introduce(&own).await?;

        let message = self.receive(self.hung_up()).await?;
        let Challenge { flags, number, peer } = parse_challenge(&message).map_err(protocol)?;
        if peer.name != self.node.as_str() {
            return Err(ConnectError::WrongNode { actual: peer.name });
        }
        if flags & SPAWN == 0 {
            return Err(protocol("the node cannot spawn processes for others"));
        }

        let own_number = getrandom::u32().map_err(protocol)?;
        self.send(&[b"r", &own_number.to_be_bytes(), &self.config.cookie.digest(number)]).await?;
        match self.receive(ConnectError::WrongCookie).await?.as_slice() {
            [b'a', digest @ ..] if digest.ct_eq(&self.config.cookie.digest(own_number)).into() => {
                Ok(Established { stream: self.stream, own, peer })
            }
            _ => Err(ConnectError::WrongCookie),
        }
    }

    async fn introduce(&mut self, own: &Identity) -> Result<(), ConnectError> {
        let name = own.name.clone();
        let length = (name.len() as u16).to_be_bytes();
        self.send(&[b"N", &FLAGS.to_be_bytes(), &own.creation.to_be_bytes(), &length, name.as_bytes()]).await?;
        match self.receive(self.hung_up()).await?.as_slice() {
            b"sok" | b"sok_simultaneous" => Ok(()),
            b"salive" if self.if_name_in_use == IfNameInUse::Replace => self.send(&[b"strue"]).await,
            b"salive" | b"snok" => Err(ConnectError::NameInUse { name }),
            b"snot_allowed" => Err(ConnectError::NotAllowed { name }),
            _ => Err(protocol("an unknown status")),
        }
    }

    fn hung_up(&self) -> ConnectError {
        match self.config.tls {
            // In TLS 1.3 a client's certificate is refused only after its handshake, and the alert can be lost.
            Some(_) => {
                ConnectError::Tls { reason: "the node hung up: give a client certificate that it trusts".into() }
            }
            None => protocol("the node hung up"),
        }
    }

    /// Over TLS, the handshake already uses the four-byte lengths of later frames.
    fn length_bytes(&self) -> usize {
        if self.config.tls.is_some() { 4 } else { 2 }
    }

    async fn send(&mut self, parts: &[&[u8]]) -> Result<(), ConnectError> {
        let body = parts.concat();
        let frame = [&(body.len() as u32).to_be_bytes()[4 - self.length_bytes()..], &body].concat();
        self.stream.write_all(&frame).await.map_err(|_| self.hung_up())?;
        self.stream.flush().await.map_err(|_| self.hung_up())
    }

    async fn receive(&mut self, if_closed: ConnectError) -> Result<Vec<u8>, ConnectError> {
        let failed = |error: io::Error| tls::explain(&error).unwrap_or_else(|| if_closed.clone());
        let (mut length, start) = ([0; 4], 4 - self.length_bytes());
        self.stream.read_exact(&mut length[start..]).await.map_err(failed)?;
        let mut message = match u32::from_be_bytes(length) as usize {
            length @ ..=HANDSHAKE_BYTES_MAX => vec![0; length],
            TLS_ALERT if self.config.tls.is_none() => return Err(ConnectError::TlsExpected),
            _ => return Err(protocol("the answer is not Erlang's")),
        };
        self.stream.read_exact(&mut message).await.map_err(failed)?;
        Ok(message)
    }
}
