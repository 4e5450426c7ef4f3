//! Tokens signed by `ring`, which is not what verifies them.

use base::hash64;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::json;

use super::*;

const NOW: Wall = Wall(1_000_000);

fn key() -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap()
}

fn provider() -> Provider {
    Provider { groups_claim: "groups".into(), ..Provider::default() }
}

/// A valid token with these changes.
fn token(header: Value, claims: Value) -> String {
    let part = |mut usual: Value, changes: Value| {
        usual.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        BASE64URL_NOPAD.encode(usual.to_string().as_bytes())
    };
    let usual = json!({ "iss": "https://id.example", "aud": "muster", "sub": "u1", "exp": 1_001, "groups": ["ops"] });
    let signed = format!("{}.{}", part(json!({ "alg": "EdDSA", "kid": "k1" }), header), part(usual, claims));
    format!("{signed}.{}", BASE64URL_NOPAD.encode(key().sign(signed.as_bytes()).as_ref()))
}

fn verified(text: &str) -> Result<Claims, SsoError> {
    let x = BASE64URL_NOPAD.encode(key().public_key().as_ref());
    let keys = json!({ "keys": [{ "kty": "novel" }, { "kty": "OKP", "crv": "Ed25519", "kid": "k1", "x": x }] });
    let token = Token::parse(text)?;
    token.check_claims("https://id.example", "muster", NOW)?;
    token.verify(&serde_json::from_value(keys).unwrap())
}

fn claims(changes: Value) -> Claims {
    verified(&token(json!({}), changes)).unwrap()
}

#[test]
fn each_flaw_is_named() {
    let (header, claims) = (|it| token(it, json!({})), |it| token(json!({}), it));
    for (token, expected) in [
        (header(json!({ "alg": "none" })), "not signed"),
        (header(json!({ "alg": "nOnE" })), "algorithm"),
        (header(json!({ "alg": "HS256" })), "algorithm"),
        (header(json!({ "alg": "RS256" })), "wrong signature"),
        (header(json!({ "kid": "k2" })), "does not publish"),
        (header(json!({ "crit": ["b64"] })), "not for logins"),
        (claims(json!({ "events": {} })), "not for logins"),
        (claims(json!({ "iss": "https://id.example/" })), "another issuer"),
        (claims(json!({ "aud": ["muster2", "\u{1b}"] })), "another audience"),
        (claims(json!({ "aud": null })), "another audience"),
        (claims(json!({ "exp": 1_000 })), "expired"),
        (claims(json!({ "exp": "never" })), "no expiry"),
        (claims(json!({ "nbf": 1_061 })), "not valid yet"),
        (claims(json!({ "sub": null })), "must have a name"),
        (claims(json!({ "sub": "a\nb" })), "must have a name"),
        (claims(json!({ "sub": "a".repeat(SSO_TOKEN_BYTES_MAX) })), "more than"),
        ("opaque".to_owned(), "not a JWT"),
    ] {
        let error = verified(&token).and_then(|it| it.subject(&provider())).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains(char::is_control), "{expected}: {error}");
    }
}

#[test]
fn only_a_verified_address_is_a_name() {
    let name = |changes| claims(changes).subject(&provider()).unwrap().name;
    assert_eq!(name(json!({ "email": "a@example.org", "email_verified": true })), "a@example.org");
    assert_eq!(name(json!({ "email": "a@example.org", "preferred_username": "admin" })), "u1");
}

#[test]
fn groups_are_found_by_name_or_path() {
    let claims =
        claims(json!({ "aud": ["x", "muster"], "https://a.example/g": "one", "realm": { "roles": ["two", 3] } }));
    for (claim, groups) in [("https://a.example/g", &["one"][..]), ("realm.roles", &["two"]), ("sub.missing", &[])] {
        assert_eq!(claims.subject(&Provider { groups_claim: claim.into(), ..provider() }).unwrap().groups, groups);
    }
}

#[test]
fn an_id_token_belongs_to_one_login_and_user() {
    assert!(claims(json!({ "nonce": "n" })).check_login("muster", Some("n")).is_ok());
    for wrong in [json!({}), json!({ "nonce": "m" }), json!({ "nonce": "n", "azp": "other" })] {
        assert!(claims(wrong).check_login("muster", Some("n")).is_err());
    }
    assert!(claims(json!({})).add_user_info(json!({ "sub": "u2" }).as_object().unwrap().clone()).is_err());
}

#[test]
fn no_damaged_token_is_accepted() {
    let valid = token(json!({}), json!({}));
    for seed in 0..2_000 {
        let mut bytes = valid.clone().into_bytes();
        let (at, byte) = (hash64(&[seed, 1]) as usize % bytes.len(), hash64(&[seed, 2]) as u8 % 130);
        match seed % 3 {
            0 => bytes[at] = byte,
            1 => bytes.insert(at, byte),
            _ => bytes.truncate(at),
        }
        let text = String::from_utf8_lossy(&bytes);
        assert_eq!(verified(&text).is_ok(), text == valid, "seed {seed}");
    }
}
