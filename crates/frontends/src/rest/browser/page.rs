//! The pages of a login. They have no script, and all text from outside is escaped.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use rpc::OpError;
use serde_json::Value;

const POLICY: &str =
    "default-src 'none'; style-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'";

/// Where the browser goes after a login: always a path of this server.
pub(super) struct Next(String);

impl Next {
    pub fn new(wanted: Option<&str>) -> Next {
        // Browsers take `//host` and `/\host` for another site, and skip tabs and line breaks.
        let plain = |byte: u8| byte.is_ascii_graphic() && !br#"\;""#.contains(&byte);
        let own = |path: &&str| path.starts_with('/') && !path.starts_with("//") && path.bytes().all(plain);
        Next(wanted.filter(own).filter(|path| path.len() <= 2_048).unwrap_or("/").to_owned())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// `offer` is the output of `sso.offer`, or null if the caller may not even ask.
pub(super) fn login(offer: &Value, next: &Next, error: Option<&OpError>) -> Response {
    let mut body = String::new();
    if let Some(OpError { message, hint, .. }) = error {
        body += &format!("<p role=\"alert\">{}<br>{}</p>\n", escape(message), escape(hint.as_deref().unwrap_or("")));
    }
    if offer["logins"] == false {
        body += "<p>Logins are off. <code>muster access enable</code> switches them on.</p>";
    } else if offer["logins"] == true {
        if offer["sso"] == true {
            let next = crate::http::encode(&next.0);
            body +=
                &format!("<p><a class=\"button\" href=\"/login/sso?next={next}\">Log in with single sign-on</a></p>\n");
        }
        body += &format!(
            r#"<form method="post" action="/login">
<input type="hidden" name="next" value="{}">
<label>User <input name="user" autocomplete="username" autocapitalize="none" required></label>
<label>Password <input name="password" type="password" autocomplete="current-password" required></label>
<button>Log in</button>
</form>"#,
            escape(&next.0)
        );
    }
    let status = error.and_then(|error| StatusCode::from_u16(crate::rest::status_of(error.code)).ok());
    (status.unwrap_or(StatusCode::OK), page("", &body)).into_response()
}

/// In place of a redirect, which would still count as coming from the issuer's site, and go without the session cookie.
pub(super) fn continue_to(next: &Next) -> Response {
    let next = escape(&next.0);
    let refresh = format!(r#"<meta http-equiv="refresh" content="0; url={next}">"#);
    page(&refresh, &format!(r#"<p><a href="{next}">Continue</a></p>"#))
}

pub(super) async fn style() -> Response {
    ([(header::CONTENT_TYPE, "text/css")], include_str!("login.css")).into_response()
}

fn page(head: &str, body: &str) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::CACHE_CONTROL, "no-store"),
        // With `no-referrer`, forms would be sent with `Origin: null`.
        (header::REFERRER_POLICY, "same-origin"),
    ];
    let html = format!(
        r#"<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width, initial-scale=1">{head}
<title>muster</title>
<link rel="stylesheet" href="/login/style.css">
<main>
<h1>muster</h1>
{body}
</main>
</html>
"#
    );
    (headers, html).into_response()
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_never_leads_to_another_site() {
        assert_eq!(Next::new(Some("/topics?name=a#b")).as_str(), "/topics?name=a#b");
        for wanted in ["", "https://a.example", "//a.example", "/\\a.example", "/\t/a.example", "/;Domain=a", "/\r\nx"]
        {
            assert_eq!(Next::new(Some(wanted)).as_str(), "/", "{wanted}");
        }
    }
}
