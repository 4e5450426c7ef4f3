//! Logins at stand-ins for issuers that want different things of a client.

use std::collections::BTreeMap;

use auth::sso::Provider;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::*;

/// The parameters and headers of a request.
type Fields = BTreeMap<String, String>;
/// The error with which an issuer answers a request to a path.
type Rule = fn(&str, &Fields) -> Option<&'static str>;

fn respond(url: &str, path: &str, fields: &Fields, rule: Rule) -> String {
    let body = match path {
        "/.well-known/openid-configuration" => json!({
            "issuer": url,
            "jwks_uri": format!("{url}/keys"),
            "authorization_endpoint": format!("{url}/auth"),
            "token_endpoint": format!("{url}/token"),
            "device_authorization_endpoint": format!("{url}/device"),
            "scopes_supported": ["openid", "groups", "email", "phone"],
        }),
        "/keys" => json!({ "keys": [] }),
        "/auth" => {
            return format!(
                "302 Go\r\nlocation: {url}/?error={}\r\n\r\n",
                rule(path, fields).unwrap_or("login_required")
            );
        }
        "/device" if rule(path, fields).is_none() => {
            let code = fields.get("code_challenge").or(fields.get("client_secret")).map_or("none", String::as_str);
            json!({ "device_code": code, "user_code": fields["scope"], "verification_uri": url })
        }
        _ => {
            return format!(
                "400 No\r\n\r\n{}",
                json!({ "error": rule(path, fields).unwrap_or("authorization_pending") })
            );
        }
    };
    format!("200 OK\r\n\r\n{body}")
}

async fn issuer(rule: Rule, scopes: &[&str]) -> Issuer {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let scopes = scopes.iter().map(ToString::to_string).collect();
    let provider = Provider { issuer: url.clone(), client_id: "muster".into(), scopes, ..Provider::default() };
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let mut head = String::new();
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            let headers = head.lines().filter_map(|line| line.split_once(": "));
            let mut fields: Fields = headers.map(|(name, value)| (name.into(), value.into())).collect();
            let mut form = vec![0; fields.get("content-length").map_or(0, |length| length.parse().unwrap())];
            stream.read_exact(&mut form).await.unwrap();
            let target = Url::parse(&format!("{url}{}", head.split(' ').nth(1).unwrap())).unwrap();
            fields.extend(target.query_pairs().into_owned().chain(url::form_urlencoded::parse(&form).into_owned()));
            let response = respond(&url, target.path(), &fields, rule);
            stream.write_all(format!("HTTP/1.0 {response}").as_bytes()).await.unwrap();
        }
    });
    Issuer::new(provider).unwrap()
}

fn keycloak(path: &str, fields: &Fields) -> Option<&'static str> {
    if path == "/token" {
        let hash = |verifier: &String| BASE64URL_NOPAD.encode(digest(&SHA256, verifier.as_bytes()).as_ref());
        return (fields.get("code_verifier").map(hash).as_ref() != fields.get("device_code"))
            .then_some("invalid_grant");
    }
    if !fields.contains_key("code_challenge_method") {
        return Some("invalid_request");
    }
    fields["scope"].contains("groups").then_some("invalid_scope")
}

#[tokio::test]
async fn the_device_flow_adapts_to_the_issuer() {
    let all = "openid email groups";
    let issuers: [(&str, Rule, &str); 4] = [
        ("Keycloak", keycloak, "openid email"),
        ("Dex", |path, it| (path == "/token" && it["device_code"] != "secret").then_some("expired_token"), all),
        ("only Basic", |_, it| it.contains_key("client_id").then_some("invalid_client"), all),
        ("only the form", |_, it| it.contains_key("authorization").then_some("invalid_client"), all),
    ];
    for (name, rule, scope) in issuers {
        let issuer = issuer(rule, &[]).await;
        let started = issuer.start_device(Some("secret")).await.expect(name);
        assert_eq!(started.user_code.unwrap(), scope, "{name}");
        assert_eq!(
            issuer.finish(Some("secret"), &started.secret, None, Wall(0)).await,
            Err(SsoError::Pending),
            "{name}"
        );
    }
}

#[tokio::test]
async fn only_default_scopes_are_left_out() {
    let page = async |issuer: Issuer| issuer.start("http://127.0.0.1:1/callback").await.unwrap().url;
    assert!(page(issuer(keycloak, &[]).await).await.contains("&scope=openid+email&"));
    assert!(page(issuer(|_, _| None, &[]).await).await.contains("&scope=openid+email+groups&"));
    let refused = issuer(keycloak, &["groups"]).await.start_device(None).await.err().unwrap();
    assert!(refused.to_string().contains("`muster sso configure --scopes`"), "{refused}");
}
