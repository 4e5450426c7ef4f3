//! Checks a request's head, and rewrites it for the replica. Pure.

use std::net::IpAddr;

use hyper::header::{CONNECTION, COOKIE, EXPECT, HOST, HeaderName, HeaderValue, TRANSFER_ENCODING, UPGRADE};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use hyper::{HeaderMap, Method, Version};

use crate::refusal::Refusal;

/// The headers that concern only one connection (RFC 9110, section 7.6.1).
const HOP_BY_HOP: [&str; 8] = [
    "connection",
    "keep-alive",
    "proxy-connection",
    "proxy-authorization",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
/// Servers trust these to come from a proxy, like all with `forwarded` in their names. CGI turns `proxy` into `HTTP_PROXY`.
const OF_PROXIES: [&str; 7] =
    ["x-real-ip", "x-client-ip", "true-client-ip", "cf-connecting-ip", "x-original-url", "x-rewrite-url", "proxy"];
const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// The host and port that the client has asked for.
pub(crate) fn authority(head: &Parts) -> Result<Authority, Refusal> {
    let mut hosts = head.headers.get_all(HOST).iter();
    let header = hosts.next().and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let authority = head.uri.authority().cloned().or(header).ok_or(Refusal::BadHost)?;
    let is_plain =
        !authority.as_str().contains('@') && (authority.as_str() == authority.host() || authority.port().is_some());
    if is_plain && hosts.next().is_none() { Ok(authority) } else { Err(Refusal::BadHost) }
}

/// Refuses what a replica might understand differently. With dot segments, a request could leave its route.
pub(crate) fn check(head: &Parts) -> Result<(), Refusal> {
    let mut path = std::borrow::Cow::Borrowed(head.uri.path());
    if path.contains('%') {
        path = path.to_ascii_lowercase().replace("%2e", ".").replace("%2f", "/").replace("%5c", "/").into();
    }
    if head.method == Method::CONNECT
        || !path.starts_with('/')
        || path.split(['/', '\\', ';']).any(|segment| matches!(segment, "." | ".."))
    {
        return Err(Refusal::BadPath);
    }
    let mut codings = head.headers.get_all(TRANSFER_ENCODING).iter();
    if codings.next().is_some_and(|coding| !coding.as_bytes().eq_ignore_ascii_case(b"chunked"))
        || codings.next().is_some()
    {
        return Err(Refusal::UnknownCoding);
    }
    Ok(())
}

/// Other upgrades, such as to HTTP/2, would let a client send requests that the entrance does not see.
pub(crate) fn is_websocket(headers: &HeaderMap) -> bool {
    headers.get(UPGRADE).is_some_and(|protocol| protocol.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

/// Whether an answer consists of server-sent events, which come whenever there is something to tell.
pub(crate) fn is_event_stream(headers: &HeaderMap) -> bool {
    let media_type = headers.get(hyper::header::CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
    media_type.is_some_and(|it| it.trim().eq_ignore_ascii_case("text/event-stream"))
}

pub(crate) fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let listed = || headers.get_all(CONNECTION).iter().flat_map(|value| value.to_str().unwrap_or_default().split(','));
    let is_own = |name: &&HeaderName| {
        HOP_BY_HOP.contains(&name.as_str()) || listed().any(|it| it.trim().eq_ignore_ascii_case(name.as_str()))
    };
    for name in headers.keys().filter(is_own).cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
}

fn is_of_proxies(name: &str) -> bool {
    // Many servers do not tell `_` from `-`.
    name.contains("forwarded")
        || OF_PROXIES.contains(&name)
        || (name.contains('_') && is_of_proxies(&name.replace('_', "-")))
}

fn value(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).expect("addresses and authorities are visible ASCII")
}

/// Makes the head one of HTTP/1.1 from the entrance to a replica. `is_chunked`: the body's length is unknown.
pub(crate) fn rewrite(head: &mut Parts, authority: &Authority, client: IpAddr, scheme: &'static str, is_chunked: bool) {
    let headers = &mut head.headers;
    let upgrades = is_websocket(headers);
    remove_hop_by_hop(headers);
    for name in headers.keys().filter(|name| is_of_proxies(name.as_str())).cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
    headers.remove(EXPECT);
    if upgrades {
        headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    }
    if is_chunked {
        headers.remove(hyper::header::CONTENT_LENGTH);
        headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    // HTTP/2 may split cookies, but HTTP/1.1 must not (RFC 9113, section 8.2.3).
    if headers.get_all(COOKIE).iter().nth(1).is_some() {
        let cookies: Vec<_> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
        headers.insert(COOKIE, HeaderValue::from_bytes(&cookies.join(&b"; "[..])).expect("its parts are valid"));
    }
    let host = value(authority.as_str());
    let client = value(&client.to_string());
    headers.insert(HOST, host.clone());
    headers.insert(X_FORWARDED_HOST, host);
    headers.insert(X_FORWARDED_FOR, client.clone());
    headers.insert(X_REAL_IP, client);
    headers.insert(X_FORWARDED_PROTO, HeaderValue::from_static(scheme));
    head.uri = head.uri.path_and_query().cloned().map(Into::into).unwrap_or_default();
    head.version = Version::HTTP_11;
}
