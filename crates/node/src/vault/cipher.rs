//! The cryptography of secrets: ChaCha20-Poly1305 under keys from HKDF-SHA-256, and X25519 to hand a key to a node.

use base::EndpointId;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};
use transport::Identity;

pub(super) struct Key(LessSafeKey);

pub(super) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("Linux's generator does not fail once it has worked, as it has at the start");
    bytes
}

impl Key {
    fn derive(label: &str, secret: &[u8], salt: &[u8]) -> Key {
        let (extracted, label) = (Salt::new(HKDF_SHA256, salt).extract(secret), [label.as_bytes()]);
        Key(LessSafeKey::new(extracted.expand(&label, &CHACHA20_POLY1305).expect("32 bytes are in range").into()))
    }

    /// For secrets, from a key of the cluster and the content of the key file, which may be empty.
    pub fn of_secrets(cluster_key: &[u8], key_file: &[u8]) -> Key {
        Key::derive("muster secrets 1", &[cluster_key, key_file].concat(), &[])
    }

    fn of_copy(shared: [u8; 32], sender: EndpointId, receiver: EndpointId) -> Key {
        Key::derive("muster key copy 1", &shared, &[sender.0, receiver.0].concat())
    }

    pub fn encrypt(&self, purpose: &str, plain: &[u8]) -> Vec<u8> {
        let (nonce, mut body) = (random(), plain.to_vec());
        self.0
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(purpose), &mut body)
            .expect("secrets are far below the cipher's limit");
        [&nonce[..], &body].concat()
    }

    pub fn decrypt(&self, purpose: &str, bytes: &[u8]) -> Option<Vec<u8>> {
        let (nonce, body) = bytes.split_first_chunk::<NONCE_LEN>()?;
        let mut body = body.to_vec();
        let plain = self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(purpose), &mut body);
        plain.ok().map(|plain| plain.to_vec())
    }
}

/// A copy of a cluster key that only `receiver` can read; none if that is no valid public key.
pub(super) fn wrap_key(cluster_key: &[u8], receiver: EndpointId) -> Option<Vec<u8>> {
    let ephemeral = Identity::from_secret(random());
    let key = Key::of_copy(ephemeral.agree(receiver)?, ephemeral.endpoint(), receiver);
    Some([&ephemeral.endpoint().0[..], &key.encrypt("", cluster_key)].concat())
}

pub(super) fn unwrap_key(copy: &[u8], receiver: &Identity) -> Option<Vec<u8>> {
    let (sender, body) = copy.split_first_chunk()?;
    let sender = EndpointId(*sender);
    Key::of_copy(receiver.agree(sender)?, sender, receiver.endpoint()).decrypt("", body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_opens_only_with_its_key_file_and_purpose() {
        let key = Key::of_secrets(&[1; 32], b"file");
        let sealed = key.encrypt("a", b"plain");
        assert_eq!(key.decrypt("a", &sealed).unwrap(), b"plain");
        assert_ne!(key.encrypt("a", b"plain"), sealed);
        assert_eq!(key.decrypt("b", &sealed), None);
        assert_eq!(Key::of_secrets(&[1; 32], b"").decrypt("a", &sealed), None);
        assert_eq!(Key::of_secrets(&[2; 32], b"file").decrypt("a", &sealed), None);
    }

    #[test]
    fn copy_opens_only_whole_and_for_its_node() {
        let [node, other] = [1, 2].map(|byte| Identity::from_secret([byte; 32]));
        let copy = wrap_key(&[7; 32], node.endpoint()).unwrap();
        assert_eq!(unwrap_key(&copy, &node).unwrap(), [7; 32]);
        assert_eq!(unwrap_key(&copy, &other), None);
        for at in 0..copy.len() {
            let mut altered = copy.clone();
            altered[at] ^= 1;
            assert_eq!((unwrap_key(&altered, &node), unwrap_key(&copy[..at], &node)), (None, None), "{at}");
        }
        // A point of small order, with which everybody would know the shared secret.
        assert_eq!(wrap_key(&[7; 32], EndpointId([0; 32])), None);
    }
}
