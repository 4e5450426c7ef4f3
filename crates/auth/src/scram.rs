//! SCRAM (RFC 5802, RFC 7677, KIP-84): what is stored of a password, and both sides of a login.
//!
//! As in Apache Kafka, names and passwords are used as UTF-8 without normalization, and there is no channel binding.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use data_encoding::{BASE64, HEXLOWER};
use minicbor::{Decode, Encode};
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq;

/// The iterations that Kafka's clients and tools accept.
const ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;
/// Of passwords that muster hashes. Clients repeat this work for every connection.
const ITERATIONS_DEFAULT: u32 = 4_096;
const SALT_BYTES: RangeInclusive<usize> = 1..=256;
const MESSAGE_BYTES_MAX: usize = 4_096;

/// The hash function of a credential.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
#[cbor(index_only)]
pub enum ScramMechanism {
    #[n(0)]
    Sha256,
    #[n(1)]
    Sha512,
}

impl ScramMechanism {
    pub const ALL: [ScramMechanism; 2] = [ScramMechanism::Sha256, ScramMechanism::Sha512];

    /// Its name in SASL.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            ScramMechanism::Sha256 => "SCRAM-SHA-256",
            ScramMechanism::Sha512 => "SCRAM-SHA-512",
        }
    }

    fn algorithms(self) -> (hmac::Algorithm, pbkdf2::Algorithm) {
        match self {
            ScramMechanism::Sha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            ScramMechanism::Sha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        }
    }

    fn key_bytes(self) -> usize {
        self.algorithms().0.digest_algorithm().output_len()
    }

    fn hmac(self, key: &[u8], data: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.algorithms().0, key), data).as_ref().to_vec()
    }

    fn salted(self, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
        let mut salted = vec![0; self.key_bytes()];
        let rounds = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(self.algorithms().1, rounds, salt, password.as_bytes(), &mut salted);
        salted
    }

    fn hash(self, data: &[u8]) -> Vec<u8> {
        digest::digest(self.algorithms().0.digest_algorithm(), data).as_ref().to_vec()
    }
}

/// What is stored of a password for one mechanism. It is not enough to log in.
#[derive(Clone, PartialEq, Eq, derive_more::Debug, Encode, Decode)]
#[debug("{} ({iterations} iterations)", mechanism.name())]
pub struct ScramCredential {
    #[n(0)]
    pub mechanism: ScramMechanism,
    #[n(1)]
    pub iterations: u32,
    #[cbor(n(2), with = "minicbor::bytes")]
    salt: Vec<u8>,
    #[cbor(n(3), with = "minicbor::bytes")]
    stored_key: Vec<u8>,
    #[cbor(n(4), with = "minicbor::bytes")]
    server_key: Vec<u8>,
}

/// Which value of a credential that a client has hashed is out of range.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CredentialError {
    #[error("iterations must be between {} and {}", ITERATIONS.start(), ITERATIONS.end())]
    Iterations,
    #[error("a salt has {} to {} bytes", SALT_BYTES.start(), SALT_BYTES.end())]
    SaltLength,
    #[error("a salted password of {} has {} bytes", .0.name(), .0.key_bytes())]
    PasswordLength(ScramMechanism),
}

impl ScramCredential {
    fn derive(mechanism: ScramMechanism, password: &str, salt: &[u8], iterations: u32) -> ScramCredential {
        ScramCredential::with_keys(mechanism, &mechanism.salted(password, salt, iterations), salt, iterations)
    }

    fn with_keys(mechanism: ScramMechanism, salted: &[u8], salt: &[u8], iterations: u32) -> ScramCredential {
        let stored_key = mechanism.hash(&mechanism.hmac(salted, b"Client Key"));
        let server_key = mechanism.hmac(salted, b"Server Key");
        ScramCredential { mechanism, iterations, salt: salt.to_vec(), stored_key, server_key }
    }

    /// From a password that the client has hashed, as Kafka's admin clients do.
    ///
    /// # Errors
    /// Which of the values is out of range.
    pub fn from_salted_password(
        mechanism: ScramMechanism,
        salted: &[u8],
        salt: &[u8],
        iterations: u32,
    ) -> Result<ScramCredential, CredentialError> {
        if !ITERATIONS.contains(&iterations) {
            return Err(CredentialError::Iterations);
        }
        if !SALT_BYTES.contains(&salt.len()) {
            return Err(CredentialError::SaltLength);
        }
        if salted.len() != mechanism.key_bytes() {
            return Err(CredentialError::PasswordLength(mechanism));
        }
        Ok(ScramCredential::with_keys(mechanism, salted, salt, iterations))
    }

    /// Stands in for a user who does not exist, so that a login looks like one with a wrong password. The salt is the same
    /// for the same `secret` and name. No password matches.
    #[must_use]
    pub fn decoy(mechanism: ScramMechanism, secret: &[u8], user: &str) -> ScramCredential {
        let salt = salt(mechanism, secret, user);
        ScramCredential { mechanism, iterations: ITERATIONS_DEFAULT, salt, stored_key: vec![], server_key: vec![] }
    }

    /// Whether this is its password. Takes a few milliseconds.
    #[must_use]
    pub fn matches(&self, password: &str) -> bool {
        let derived = ScramCredential::derive(self.mechanism, password, &self.salt, self.iterations);
        derived.stored_key.ct_eq(&self.stored_key).into()
    }
}

/// Printable, like the salts of Kafka's tools: some clients treat a salt as text.
fn salt(mechanism: ScramMechanism, seed: &[u8], user: &str) -> Vec<u8> {
    HEXLOWER.encode(&mechanism.hmac(seed, user.as_bytes())[..16]).into_bytes()
}

/// A user's password: at most one credential for each mechanism. The default is no password.
#[derive(Clone, Default, PartialEq, Eq, Debug, Encode, Decode)]
#[cbor(transparent)]
pub struct ScramRecord(#[n(0)] Vec<ScramCredential>);

impl ScramRecord {
    /// Credentials for both mechanisms, salted from `random` (16 bytes or more). Takes a few milliseconds.
    #[must_use]
    pub fn new(password: &str, random: &[u8]) -> ScramRecord {
        let derive = |it| ScramCredential::derive(it, password, &salt(it, random, ""), ITERATIONS_DEFAULT);
        ScramRecord(ScramMechanism::ALL.map(derive).into())
    }

    /// Whether this is the password. Takes a few milliseconds, even if the record is empty: check the password of an
    /// unknown user against the default record.
    #[must_use]
    pub fn verify(&self, password: &str) -> bool {
        // Kafka's tools set each mechanism separately, so they may have different passwords.
        ScramMechanism::ALL.into_iter().any(|mechanism| match self.get(mechanism) {
            Some(credential) => credential.matches(password),
            None => ScramCredential::decoy(mechanism, &[], "").matches(password),
        })
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[must_use]
    pub fn get(&self, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.0.iter().find(|credential| credential.mechanism == mechanism)
    }

    #[must_use]
    pub fn credentials(&self) -> &[ScramCredential] {
        &self.0
    }

    /// Adds the credential, or replaces that of its mechanism.
    pub fn set(&mut self, credential: ScramCredential) {
        self.remove(credential.mechanism);
        self.0.push(credential);
        self.0.sort_by_key(|credential| credential.mechanism);
    }

    pub fn remove(&mut self, mechanism: ScramMechanism) {
        self.0.retain(|credential| credential.mechanism != mechanism);
    }
}

/// Why a SCRAM login failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ScramError {
    #[error("malformed SCRAM message")]
    Malformed,
    #[error("{0} is not supported")]
    Unsupported(&'static str),
    #[error("wrong user name or password")]
    WrongProof,
}

/// The client's first message.
pub struct ClientFirst {
    /// Who the client claims to be.
    pub user: String,
    header: String,
    bare: String,
    nonce: String,
}

impl ClientFirst {
    /// Parses `n,[a=USER],n=USER,r=NONCE[,EXTENSION...]`.
    ///
    /// # Errors
    /// The message is malformed, or asks for something that is not supported.
    pub fn parse(message: &[u8]) -> Result<ClientFirst, ScramError> {
        let (binding, rest) = text(message)?.split_once(',').ok_or(ScramError::Malformed)?;
        let (acting_as, bare) = rest.split_once(',').ok_or(ScramError::Malformed)?;
        match binding {
            "n" | "y" => {}
            _ if binding.starts_with("p=") => return Err(ScramError::Unsupported("channel binding")),
            _ => return Err(ScramError::Malformed),
        }
        let mut fields = bare.split(',');
        let (user, nonce) = (attribute(fields.next(), "n=")?, attribute(fields.next(), "r=")?);
        if !acting_as.is_empty() && attribute(Some(acting_as), "a=")? != user {
            return Err(ScramError::Unsupported("acting as another user"));
        }
        if fields.any(|extension| extension == "tokenauth=true") {
            return Err(ScramError::Unsupported("a delegation token"));
        }
        let escaped = user.split('=').skip(1).all(|rest| rest.starts_with("2C") || rest.starts_with("3D"));
        if !escaped || !nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(ScramError::Malformed);
        }
        Ok(ClientFirst {
            user: user.replace("=2C", ",").replace("=3D", "="),
            header: format!("{binding},{acting_as},"),
            bare: bare.to_owned(),
            nonce: nonce.to_owned(),
        })
    }

    /// The server's challenge. `nonce` is random, printable and has no comma.
    #[must_use]
    pub fn challenge(self, credential: ScramCredential, nonce: &str) -> Challenge {
        let nonce = format!("{}{nonce}", self.nonce);
        let message = format!("r={nonce},s={},i={}", BASE64.encode(&credential.salt), credential.iterations);
        Challenge { first: self, credential, message, nonce }
    }
}

/// A login that waits for the client's proof.
pub struct Challenge {
    pub first: ClientFirst,
    pub credential: ScramCredential,
    /// What the server sends.
    pub message: String,
    nonce: String,
}

impl Challenge {
    /// Checks the client's final message, and returns the server's.
    ///
    /// # Errors
    /// The message is malformed, belongs to another login, or its proof is wrong.
    pub fn verify(&self, message: &[u8]) -> Result<String, ScramError> {
        let (signed, proof) = text(message)?.rsplit_once(",p=").ok_or(ScramError::Malformed)?;
        let proof = BASE64.decode(proof.as_bytes()).map_err(|_| ScramError::Malformed)?;
        let mut fields = signed.split(',');
        let (header, nonce) = (attribute(fields.next(), "c=")?, attribute(fields.next(), "r=")?);
        // Older releases of librdkafka put their own nonce in front once more.
        let same_nonce =
            nonce.strip_suffix(&self.nonce).is_some_and(|rest| rest.is_empty() || rest == self.first.nonce);
        let ScramCredential { mechanism, stored_key, server_key, .. } = &self.credential;
        if header != BASE64.encode(self.first.header.as_bytes()) || !same_nonce || proof.len() != mechanism.key_bytes()
        {
            return Err(ScramError::Malformed);
        }
        let transcript = format!("{},{},{signed}", self.first.bare, self.message);
        let signature = mechanism.hmac(stored_key, transcript.as_bytes());
        let client_key: Vec<u8> = proof.iter().zip(signature).map(|(proof, signature)| proof ^ signature).collect();
        if !bool::from(mechanism.hash(&client_key).ct_eq(stored_key)) {
            return Err(ScramError::WrongProof);
        }
        Ok(format!("v={}", BASE64.encode(&mechanism.hmac(server_key, transcript.as_bytes()))))
    }
}

/// The client's side of a login.
pub struct ScramClient {
    mechanism: ScramMechanism,
    bare: String,
    nonce: String,
}

impl ScramClient {
    #[must_use]
    pub fn new(mechanism: ScramMechanism, user: &str, random: &[u8]) -> ScramClient {
        let nonce = HEXLOWER.encode(random);
        ScramClient { mechanism, bare: format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C")), nonce }
    }

    #[must_use]
    pub fn first(&self) -> String {
        format!("n,,{}", self.bare)
    }

    /// Returns the client's final message, and the one with which a server that knows the password answers.
    ///
    /// # Errors
    /// The challenge is malformed, or belongs to another login.
    pub fn prove(&self, password: &str, challenge: &[u8]) -> Result<(String, String), ScramError> {
        let mechanism = self.mechanism;
        let challenge = text(challenge)?;
        let mut fields = challenge.split(',');
        let nonce = attribute(fields.next(), "r=")?;
        let salt = BASE64.decode(attribute(fields.next(), "s=")?.as_bytes()).map_err(|_| ScramError::Malformed)?;
        let iterations = attribute(fields.next(), "i=")?.parse().map_err(|_| ScramError::Malformed)?;
        if !nonce.starts_with(&self.nonce) || !ITERATIONS.contains(&iterations) {
            return Err(ScramError::Malformed);
        }
        let salted = mechanism.salted(password, &salt, iterations);
        let keys = ScramCredential::with_keys(mechanism, &salted, &salt, iterations);
        let signed = format!("c=biws,r={nonce}");
        let transcript = format!("{},{challenge},{signed}", self.bare);
        let signature = mechanism.hmac(&keys.stored_key, transcript.as_bytes());
        let proof: Vec<u8> = mechanism
            .hmac(&salted, b"Client Key")
            .iter()
            .zip(signature)
            .map(|(key, signature)| key ^ signature)
            .collect();
        let answer = BASE64.encode(&mechanism.hmac(&keys.server_key, transcript.as_bytes()));
        Ok((format!("{signed},p={}", BASE64.encode(&proof)), format!("v={answer}")))
    }
}

fn text(message: &[u8]) -> Result<&str, ScramError> {
    str::from_utf8(message).ok().filter(|text| text.len() <= MESSAGE_BYTES_MAX).ok_or(ScramError::Malformed)
}

fn attribute<'a>(field: Option<&'a str>, name: &str) -> Result<&'a str, ScramError> {
    field.and_then(|field| field.strip_prefix(name)).filter(|value| !value.is_empty()).ok_or(ScramError::Malformed)
}

#[cfg(test)]
mod tests {
    use super::ScramMechanism::{Sha256, Sha512};
    use super::*;

    // The example of RFC 7677, section 3.
    const FIRST: &[u8] = b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    const NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const FINAL: &[u8] =
        b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";

    fn credential(password: &str) -> ScramCredential {
        ScramCredential::derive(Sha256, password, &BASE64.decode(b"W22ZaJ0SNY7soEsUEjb6gQ==").unwrap(), 4096)
    }

    fn log_in(credential: ScramCredential, first: &[u8], nonce: &str, last: &[u8]) -> Result<String, ScramError> {
        ClientFirst::parse(first)?.challenge(credential, nonce).verify(last)
    }

    #[test]
    fn only_the_right_proof_logs_in() {
        let signature = log_in(credential("pencil"), FIRST, NONCE, FINAL).unwrap();
        assert_eq!(signature, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        assert_eq!(log_in(credential("pen"), FIRST, NONCE, FINAL), Err(ScramError::WrongProof));
        let decoy = ScramCredential::decoy(Sha256, b"secret", "user");
        assert_eq!(log_in(decoy, FIRST, NONCE, FINAL), Err(ScramError::WrongProof));
        assert_eq!(log_in(credential("pencil"), FIRST, "replayed", FINAL), Err(ScramError::Malformed));
    }

    #[test]
    fn no_damaged_message_logs_in() {
        let (credential, mut random) = (credential("pencil"), base::SplitMix64::new(7));
        for round in 0..4_000 {
            let mut messages = [FIRST.to_vec(), FINAL.to_vec()];
            let message = &mut messages[round % 2];
            let at = random.next_u64() as usize % message.len();
            match random.next_u64() as u8 {
                0..32 => message.truncate(at),
                32..64 => message.insert(at, b','),
                bits => message[at] ^= bits - 63,
            }
            assert!(log_in(credential.clone(), &messages[0], NONCE, &messages[1]).is_err(), "{messages:?}");
        }
    }

    #[test]
    fn first_messages_name_one_user() {
        let user = |message: &str| ClientFirst::parse(message.as_bytes()).map(|first| first.user);
        assert_eq!(user("n,a=a=2Cb=3D2C,n=a=2Cb=3D2C,r=x,other=1").unwrap(), "a,b=2C");
        for bad in ["n,a=admin,n=eve,r=x", "p=tls-unique,,n=a,r=x", "n,,n=a=b,r=x", "n,,n=a,r=x,tokenauth=true"] {
            assert!(user(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_record_checks_passwords_with_either_mechanism() {
        let mut record = ScramRecord::new("pencil", &[1; 16]);
        assert!(record.verify("pencil") && !record.verify("pen"));
        record.remove(Sha256);
        assert!(record.verify("pencil"));
        assert_eq!(format!("{record:?}"), "ScramRecord([SCRAM-SHA-512 (4096 iterations)])");
        record.remove(Sha512);
        assert!(!record.verify("pencil") && !record.verify(""));
    }
}
