//! The server's side of EPMD's messages, and the first message of a handshake, all without their length prefix.
//!
//! Source: ERTS User's Guide, "Distribution Protocol".

use super::rules::without_host;

const ALIVE2_REQ: u8 = b'x';
const ALIVE2_X_RESP: u8 = b'v';
const ALIVE2_RESP: u8 = b'y';
const PORT_PLEASE2_REQ: u8 = b'z';
const PORT2_RESP: u8 = b'w';
const NAMES_REQ: u8 = b'n';
/// The protocol version of OTP 23, which widened creations to 32 bits.
const VERSION_6: u16 = 6;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Request {
    Register(Registration),
    Port(String),
    Names,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Registration {
    pub name: String,
    pub port: u16,
    version: u16,
    /// Everything after the port. Lookups get it unchanged.
    details: Vec<u8>,
}

impl Request {
    pub fn decode(bytes: &[u8]) -> Option<Request> {
        match bytes.split_first()? {
            (&ALIVE2_REQ, rest) => Some(Request::Register(Registration {
                port: number_at(rest, 0)?,
                version: number_at(rest, 4)?,
                name: name_at(rest, 8)?.to_owned(),
                details: rest.get(2..)?.to_vec(),
            })),
            (&PORT_PLEASE2_REQ, rest) => Some(Request::Port(name(rest)?.to_owned())),
            (&NAMES_REQ, []) => Some(Request::Names),
            _ => None,
        }
    }
}

impl Registration {
    /// Without a creation, it is a refusal.
    pub fn response(&self, creation: Option<u32>) -> Vec<u8> {
        let (result, creation) = (u8::from(creation.is_none()), creation.unwrap_or(0));
        if self.version < VERSION_6 {
            return vec![ALIVE2_RESP, result, 0, (creation % 3) as u8 + 1];
        }
        [ALIVE2_X_RESP, result].into_iter().chain(creation.to_be_bytes()).collect()
    }
}

pub(super) fn port_response(found: Option<(&Registration, u16)>) -> Vec<u8> {
    match found {
        Some((registration, port)) => [&[PORT2_RESP, 0][..], &port.to_be_bytes(), &registration.details].concat(),
        None => vec![PORT2_RESP, 1],
    }
}

pub(super) fn names_response<'a>(epmd_port: u16, nodes: impl Iterator<Item = (&'a String, u16)>) -> Vec<u8> {
    let lines = nodes.flat_map(|(name, port)| format!("name {name} at port {port}\n").into_bytes());
    u32::from(epmd_port).to_be_bytes().into_iter().chain(lines).collect()
}

/// The node that introduces itself in `send_name`. None also if it asks to be given a name.
pub(super) fn caller(bytes: &[u8]) -> Option<&str> {
    let name = match bytes.split_first()? {
        // After flags and creation.
        (b'N', rest) => name_at(rest, 12)?,
        // After version and flags.
        (b'n', rest) => name(rest.get(6..)?)?,
        _ => return None,
    };
    name.contains('@').then(|| without_host(name))
}

fn number_at(bytes: &[u8], offset: usize) -> Option<u16> {
    bytes.get(offset..)?.first_chunk().copied().map(u16::from_be_bytes)
}

fn name_at(bytes: &[u8], offset: usize) -> Option<&str> {
    name(bytes.get(offset + 2..)?.get(..number_at(bytes, offset)?.into())?)
}

fn name(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|name| (1..=255).contains(&name.len()) && !name.contains(char::is_control))
}

#[cfg(test)]
mod tests {
    use super::*;

    const REGISTER: &[u8] = b"x\x12\x34M\0\0\x06\0\x05\0\x03web\0\0";
    const SEND_NAME: &[u8] = b"N\0\0\0\x0d\x07\xdf\x7f\xbd\0\0\0\x09\0\x05web@h";

    #[test]
    fn a_lookup_gets_the_registration_with_another_port() {
        let Some(Request::Register(node)) = Request::decode(REGISTER) else { panic!("not a registration") };
        assert_eq!((node.name.as_str(), node.port), ("web", 0x1234));
        assert_eq!(node.response(Some(9)), b"v\0\0\0\0\x09");
        assert_eq!(port_response(Some((&node, 0x0102))), b"w\0\x01\x02M\0\0\x06\0\x05\0\x03web\0\0");
    }

    #[test]
    fn both_handshakes_name_the_caller() {
        assert_eq!(caller(SEND_NAME), Some("web"));
        assert_eq!(caller(b"n\0\x05\0\0\0\0web@h"), Some("web"));
    }

    #[test]
    fn damaged_messages_give_printable_names_or_nothing() {
        let mut random = base::SplitMix64::new(1);
        for original in [REGISTER, SEND_NAME, b"zweb"].repeat(10_000) {
            let mut bytes = original.to_vec();
            bytes[random.below(original.len() as u64) as usize] = random.next_u64() as u8;
            bytes.truncate(random.below(40) as usize);
            let name = match Request::decode(&bytes) {
                Some(Request::Register(Registration { name, .. }) | Request::Port(name)) => name,
                _ => caller(&bytes).unwrap_or_default().to_owned(),
            };
            assert!(!name.contains(char::is_control), "{bytes:?}");
        }
    }
}
