//! Which web page a request comes from.
//!
//! A browser sends a POST without a body for a page of any site, without a preflight request, and with whatever access to
//! this machine its user has. It does say on whose behalf: `Origin` is on every POST, as `null` where the page's referrer
//! policy or sandbox hides it (Fetch standard, "append a request `Origin` header"). `Sec-Fetch-Site` comes on top from
//! current browsers if the API is at `localhost` or a loopback address. Programs that are no browsers send neither. Firefox
//! before 70 and Edge before 79 leave `Origin` out, so a browser (`User-Agent: Mozilla/...`) that sends none is refused too.
//!
//! A page whose own name is made to resolve to this machine (DNS rebinding) is same-origin with the API. Its name stands in
//! `Host` too, which is checked for every request.

use axum::http::{HeaderMap, HeaderValue, header};
use base::ErrorCode;
use rpc::OpError;

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

fn foreign_origin(headers: &HeaderMap) -> Option<&HeaderValue> {
    let host = text(headers, "host").unwrap_or_default();
    let own = |origin: &str| {
        let authority = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://"));
        authority.is_some_and(|authority| !host.is_empty() && authority.eq_ignore_ascii_case(host))
    };
    headers.get_all(header::ORIGIN).iter().find(|origin| !origin.to_str().is_ok_and(own))
}

/// Whether a browser says that it sends the request for a page of another origin.
pub(super) fn is_foreign(headers: &HeaderMap) -> bool {
    foreign_origin(headers).is_some()
        || text(headers, "sec-fetch-site").is_some_and(|site| !matches!(site, "same-origin" | "none"))
}

/// Browsers open WebSockets for any page, without a preflight request.
pub(super) fn check_upgrade(headers: &HeaderMap) -> Result<(), OpError> {
    if headers.contains_key(header::UPGRADE) && is_foreign(headers) {
        return Err(OpError::new(
            ErrorCode::PermissionDenied,
            "web pages of other sites must not open WebSockets here",
        ));
    }
    Ok(())
}

/// Refuses a POST that a browser sends for a page of another origin.
pub(super) fn check(headers: &HeaderMap) -> Result<(), OpError> {
    let silent = !headers.contains_key(header::ORIGIN)
        && text(headers, "user-agent").is_some_and(|name| name.starts_with("Mozilla/"));
    if !is_foreign(headers) && !silent {
        return Ok(());
    }
    let page = foreign_origin(headers).and_then(|origin| origin.to_str().ok()).filter(|origin| *origin != "null");
    let page = page.map_or("another site".to_owned(), |origin| origin.chars().take(100).collect());
    let message = format!("a web page of {page} must not call this API without a content type");
    Err(OpError::new(ErrorCode::PermissionDenied, message).hint("send the header `content-type: application/json`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pages_of_the_api_itself_may_send_an_empty_post() {
        let allowed = |sent: &[(&'static str, &str)]| {
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, "127.0.0.1:7400".parse().unwrap());
            for (name, value) in sent {
                headers.append(*name, value.parse().unwrap());
            }
            check(&headers).is_ok()
        };
        for sent in [
            &[][..],
            &[("origin", "http://127.0.0.1:7400")],
            &[("origin", "http://127.0.0.1:7400"), ("sec-fetch-site", "same-origin")],
            &[("sec-fetch-site", "none")],
            &[("user-agent", "curl/8.5.0")],
            &[("user-agent", "Mozilla/5.0"), ("origin", "http://127.0.0.1:7400")],
        ] {
            assert!(allowed(sent), "{sent:?}");
        }
        for sent in [
            &[("origin", "null")][..],
            &[("origin", "https://example.org")],
            // Another program on this machine is the same site, but another origin.
            &[("origin", "http://127.0.0.1:8080")],
            &[("sec-fetch-site", "same-site")],
            &[("sec-fetch-site", "cross-site")],
            &[("origin", "http://127.0.0.1:7400"), ("sec-fetch-site", "cross-site")],
            &[("origin", "http://127.0.0.1:7400"), ("origin", "https://example.org")],
            &[("origin", "127.0.0.1:7400")],
            &[("user-agent", "Mozilla/5.0 (X11; Linux x86_64; rv:60.0) Gecko/20100101 Firefox/60.0")],
        ] {
            assert!(!allowed(sent), "{sent:?}");
        }
    }
}
