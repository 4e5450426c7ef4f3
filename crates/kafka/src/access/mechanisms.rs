//! The SASL mechanisms, and the messages of those that have only one.

use auth::scram::ScramMechanism;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mechanism {
    Scram(ScramMechanism),
    Plain,
    OAuthBearer,
}

impl Mechanism {
    /// Those that send a secret are not even offered without TLS, so that a misconfigured client never sends it.
    pub(super) fn offered(encrypted: bool) -> impl Iterator<Item = Mechanism> {
        let with_secrets = [Mechanism::Plain, Mechanism::OAuthBearer].into_iter().filter(move |_| encrypted);
        ScramMechanism::ALL.into_iter().map(Mechanism::Scram).chain(with_secrets)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Mechanism::Scram(scram) => scram.name(),
            Mechanism::Plain => "PLAIN",
            Mechanism::OAuthBearer => "OAUTHBEARER",
        }
    }
}

/// Why a message of PLAIN or OAUTHBEARER yields no credentials.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum MessageError {
    #[error("the user name or the password is empty")]
    EmptyField,
    #[error("acting as another user is not supported")]
    ActsAsOther,
    #[error("malformed PLAIN message")]
    MalformedPlain,
    #[error("malformed OAUTHBEARER message")]
    MalformedBearer,
}

/// The user and the password in a message of PLAIN (RFC 4616).
pub(super) fn parse_plain(message: &[u8]) -> Result<(&str, &str), MessageError> {
    let parts: Vec<&str> = str::from_utf8(message).unwrap_or_default().splitn(4, '\0').collect();
    match parts[..] {
        [_, "", _] | [_, _, ""] => Err(MessageError::EmptyField),
        [acting_as, user, password] if acting_as.is_empty() || acting_as == user => Ok((user, password)),
        [_, _, _] => Err(MessageError::ActsAsOther),
        _ => Err(MessageError::MalformedPlain),
    }
}

/// The token in a message of OAUTHBEARER (RFC 7628). It alone says who the client is; the other fields are ignored.
pub(super) fn parse_bearer(message: &[u8]) -> Result<&str, MessageError> {
    let fields = str::from_utf8(message).ok().and_then(|text| text.strip_prefix("n,")?.strip_suffix("\x01\x01"));
    let auth = fields.and_then(|fields| fields.split('\x01').skip(1).find_map(|field| field.strip_prefix("auth=")));
    match auth.and_then(|auth| auth.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Ok(token.trim()),
        _ => Err(MessageError::MalformedBearer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_yield_their_credentials() {
        assert_eq!(parse_plain(b"\0ann\0a b"), Ok(("ann", "a b")));
        assert_eq!(parse_plain(b"ann\0ann\0x"), Ok(("ann", "x")));
        assert!(parse_plain(b"admin\0ann\0x").is_err());
        assert_eq!(parse_bearer(b"n,a=ann,\x01host=h\x01auth=Bearer a.b.c\x01\x01"), Ok("a.b.c"));
    }

    #[test]
    fn random_messages_never_yield_a_separator() {
        let pieces: [&[u8]; 7] = [b"n,,\x01", b"auth=Bearer ", b"\x01\x01", b"\0", b"a", "ü".as_bytes(), b"\xff"];
        let mut random = base::SplitMix64::new(3);
        for _ in 0..50_000 {
            let message: Vec<u8> =
                (0..random.below(8)).flat_map(|_| pieces[random.below(7) as usize]).copied().collect();
            let fields = parse_plain(&message).into_iter().flat_map(<[&str; 2]>::from);
            fields.for_each(|field| assert!(!field.is_empty() && !field.contains('\0'), "{message:?}"));
            assert!(!parse_bearer(&message).is_ok_and(|token| token.contains('\x01')), "{message:?}");
        }
    }
}
