//! Decides when a certificate needs attention.

use base::Wall;
use metadata::Metadata;
use tls::limits::CERTIFICATE_WARNING;

/// The next step in replacing the authority.
pub fn authority_remedy(metadata: &Metadata) -> &'static str {
    match metadata.authorities.len() {
        0 | 1 => "replace it with `muster tls rotate`",
        _ => "once clients trust the new one, run `muster tls rotate --finish`",
    }
}

/// Tools such as certbot renew when a third of the lifetime is left, so only the last quarter is a reason to warn.
pub fn expiry(valid_from: Wall, expires: Wall, now: Wall) -> Option<String> {
    if now < valid_from {
        return Some(format!("is not valid for another {}", rpc::human::duration(valid_from.0.abs_diff(now.0))));
    }
    let distance = expires.0.abs_diff(now.0);
    if expires <= now {
        return Some(format!("expired {} ago", rpc::human::duration(distance)));
    }
    let soon = distance <= CERTIFICATE_WARNING.0.min(expires.0.abs_diff(valid_from.0) / 4);
    soon.then(|| format!("expires in {}", rpc::human::duration(distance)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_comes_when_renewal_is_overdue() {
        let day = |number: i64| Wall(number * 86_400_000);
        let told = |lifetime, now| expiry(day(0), day(lifetime), day(now)).unwrap_or_default();
        assert_eq!([told(90, 61), told(365, 334), told(6, 4)], ["", "", ""]);
        assert!([told(90, 68), told(365, 335), told(6, 5)].iter().all(|text| text.starts_with("expires in")));
        assert!(told(90, 91).starts_with("expired"));
        assert!(told(90, -365).starts_with("is not valid for another"));
    }
}
