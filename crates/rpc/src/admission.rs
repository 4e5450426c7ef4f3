//! Which of a caller's credentials counts, in each mode of access control.

use auth::AccessMode;
use base::ErrorCode;
use data_encoding::BASE64;

use crate::{Credentials, LoopbackOnly, OpError};

/// What remains to be checked against the cluster's state.
#[derive(PartialEq, Eq)]
pub enum Proof<'a> {
    Local,
    Anonymous,
    Guest(base::StartId),
    Password { user: String, password: String },
    Token(&'a str),
    Certificate(&'a auth::CertificateProof),
}

impl Credentials {
    /// The credential that counts. One that is sent explicitly wins over those that come with the connection.
    ///
    /// # Errors
    /// `unauthenticated` if there is none and one is needed, or if the connection cannot carry one.
    pub fn proof(&self, mode: AccessMode) -> Result<Proof<'_>, OpError> {
        let relayed = self.forwarded || self.foreign_origin;
        match self.guest {
            // A proxy or a browser in the guest must not lend the VM's roles to strangers.
            Some(_) if relayed => {
                let message = "the roles of a VM do not apply to proxied requests or to web pages";
                return Err(refused(message, "call the API from the VM's program, without forwarding headers"));
            }
            // Other credentials do not count, because they would outlast the VM's epoch.
            Some(start) => return Ok(Proof::Guest(start)),
            None => {}
        }
        let local = !relayed && self.socket.map_or(self.peer.is_none(), |socket| socket.trusted);
        if mode == AccessMode::Off {
            if !self.open_port {
                LoopbackOnly::check(self)?;
            }
            return Ok(if local { Proof::Local } else { Proof::Anonymous });
        }
        // Browsers add cookies, certificates and remembered passwords to the requests of any page.
        if self.foreign_origin {
            return Err(refused("requests of web pages from other sites are refused", "call the API from a program"));
        }
        let tolerated = mode == AccessMode::Trial && (self.open_port || !(self.is_remote() || relayed));
        if let Err(error) = self.check_encrypted() {
            return if tolerated { Ok(Proof::Anonymous) } else { Err(error) };
        }
        match (&self.token, &self.cookie, &self.certificate) {
            (Some(header), ..) => authorization(header),
            (_, Some(cookie), _) => Ok(Proof::Token(cookie)),
            (.., Some(certificate)) => Ok(Proof::Certificate(certificate)),
            _ if local => Ok(Proof::Local),
            _ if tolerated => Ok(Proof::Anonymous),
            _ => Err(refused(
                "this cluster requires a login",
                "run `muster login`, or set MUSTER_TOKEN; on a node's host, root and the group `muster` need neither",
            )),
        }
    }

    /// # Errors
    /// `unauthenticated` for plain text from another host.
    pub fn check_encrypted(&self) -> Result<(), OpError> {
        if self.is_remote() && !self.tls {
            return Err(refused(
                "calls from other hosts require TLS",
                "use https:// on the same port, or `muster login`",
            ));
        }
        Ok(())
    }
}

/// Reads `Bearer` (RFC 6750) and `Basic` (RFC 7617).
fn authorization(header: &str) -> Result<Proof<'_>, OpError> {
    let basic = |encoded: &str| {
        let text = String::from_utf8(BASE64.decode(encoded.as_bytes()).ok()?).ok()?;
        text.split_once(':').map(|(user, password)| Proof::Password { user: user.into(), password: password.into() })
    };
    let proof = match header.split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Some(Proof::Token(token.trim())),
        Some((scheme, encoded)) if scheme.eq_ignore_ascii_case("basic") => basic(encoded.trim()),
        _ => None,
    };
    let hint = "send `Bearer TOKEN`, or `Basic` with USER:PASSWORD in base64";
    proof.ok_or_else(|| refused("the Authorization header cannot be read", hint))
}

fn refused(message: &str, hint: &str) -> OpError {
    OpError::new(ErrorCode::Unauthenticated, message).hint(hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SocketPeer;

    #[test]
    fn who_gets_in_in_each_mode() {
        let from = |peer: [u8; 4]| Credentials { peer: Some(peer.into()), ..Credentials::default() };
        let (loopback, remote) = (|| from([127, 0, 0, 1]), || from([10, 0, 0, 1]));
        let socket = |trusted| Credentials { socket: Some(SocketPeer { uid: 7, trusted }), ..Credentials::default() };
        let token = || Some("Bearer x".to_owned());
        let cases = [
            (socket(true), "local local local"),
            (socket(false), "anonymous anonymous -"),
            (Credentials { forwarded: true, ..socket(true) }, "anonymous - -"),
            (Credentials { token: token(), ..socket(true) }, "local login login"),
            (loopback(), "anonymous anonymous -"),
            (Credentials { forwarded: true, ..loopback() }, "anonymous - -"),
            (Credentials { forwarded: true, token: token(), ..loopback() }, "anonymous login login"),
            (Credentials { foreign_origin: true, cookie: token(), ..loopback() }, "anonymous - -"),
            (Credentials { tls: true, ..remote() }, "- - -"),
            (Credentials { token: token(), ..remote() }, "- - -"),
            (Credentials { token: token(), tls: true, ..remote() }, "- login login"),
            (
                Credentials { certificate: Some(auth::CertificateProof::Issued([0; 32])), tls: true, ..remote() },
                "- login login",
            ),
            (Credentials { open_port: true, token: token(), ..remote() }, "anonymous anonymous -"),
        ];
        for (case, (credentials, expected)) in cases.iter().enumerate() {
            let outcome = |mode| match credentials.proof(mode) {
                Ok(Proof::Local) => "local",
                Ok(Proof::Anonymous) => "anonymous",
                Ok(_) => "login",
                Err(_) => "-",
            };
            let modes = [AccessMode::Off, AccessMode::Trial, AccessMode::Enforced];
            assert_eq!(modes.map(outcome).join(" "), *expected, "case {case}");
        }
    }

    #[test]
    fn any_password_survives_the_header() {
        let mut random = base::SplitMix64::new(1);
        for _ in 0..2_000 {
            let length = random.next_u64() % 20;
            let password: String = (0..length).map(|_| char::from(random.next_u64() as u8)).collect();
            let header = format!("basic {}", BASE64.encode(format!("ann:{password}").as_bytes()));
            let whole = Ok(Proof::Password { user: "ann".into(), password });
            assert!(authorization(&header) == whole);
            assert!(authorization(&header[..random.next_u64() as usize % header.len()]) != whole);
        }
    }
}
