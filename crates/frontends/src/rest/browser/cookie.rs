//! The two cookies of a login.

use axum::http::{HeaderMap, header};

/// A cookie that scripts cannot read.
pub(in crate::rest) struct Cookie {
    name: &'static str,
    attributes: &'static str,
}

/// Holds the token of a login.
pub(in crate::rest) const SESSION: Cookie = Cookie { name: "muster_session", attributes: "SameSite=Strict" };
/// Ties the issuer's answer to the browser that began the login. It must be sent on the way back from another site.
pub(super) const PENDING: Cookie = Cookie { name: "muster_login", attributes: "SameSite=Lax; Max-Age=900" };

/// Whether the browser uses HTTPS, to this node or to a proxy in front of it.
pub(in crate::rest) fn is_https(tls: bool, headers: &HeaderMap) -> bool {
    tls || headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https")
}

impl Cookie {
    /// With this prefix, browsers let no other host of the domain set it.
    fn name(&self, https: bool) -> String {
        format!("{}{}", if https { "__Host-" } else { "" }, self.name)
    }

    pub fn read(&self, headers: &HeaderMap, https: bool) -> Option<String> {
        let start = self.name(https) + "=";
        // Cookies of other programs on the host need not be ASCII.
        let mut all = headers.get_all(header::COOKIE).iter().flat_map(|line| line.as_bytes().split(|it| *it == b';'));
        String::from_utf8(all.find_map(|one| one.trim_ascii().strip_prefix(start.as_bytes()))?.to_vec()).ok()
    }

    /// The value of `Set-Cookie`.
    pub fn set(&self, value: &str, https: bool) -> String {
        let secure = if https { "; Secure" } else { "" };
        format!("{}={value}; Path=/; HttpOnly; {}{secure}", self.name(https), self.attributes)
    }

    pub fn clear(&self, https: bool) -> String {
        Cookie { attributes: "Max-Age=0", ..*self }.set("", https)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn over_https_only_the_hosts_own_cookie_counts() {
        let line = b"x=\xff; not_muster_session=a; muster_session=b; __Host-muster_session=c";
        let headers = HeaderMap::from_iter([(header::COOKIE, line[..].try_into().unwrap())]);
        assert_eq!([false, true].map(|https| SESSION.read(&headers, https).unwrap()), ["b", "c"]);
        assert_eq!(SESSION.set("c", true), "__Host-muster_session=c; Path=/; HttpOnly; SameSite=Strict; Secure");
    }
}
