//! The alerts that are raised, and the dates of certificates, from which Prometheus can raise its own.

use base::Wall;
use metadata::Metadata;
use ports::ServedCertificate;
use runtime::{Exposition, Kind};
use tls::Description;

/// The certificates that an operator has to replace: which it is, and from when to when it is valid.
pub(super) fn certificates(metadata: &Metadata, served: Option<ServedCertificate>) -> Vec<(&'static str, Wall, Wall)> {
    let authority = metadata.authorities.first().and_then(|authority| Description::of(&authority.certificate).ok());
    let file = served.filter(|served| served.file.is_some()).map(|it| ("file", it.valid_from, it.expires));
    authority.map(|it| ("authority", it.valid_from, it.expires)).into_iter().chain(file).collect()
}

pub(super) fn write<'a>(
    out: &mut Exposition,
    raised: impl Iterator<Item = &'a metadata::Alert>,
    certificates: &[(&str, Wall, Wall)],
) {
    let mut family = out.family("muster_alert_raised", Kind::Gauge, "1 for each alert that the cluster has raised.");
    for metadata::Alert { key, severity, .. } in raised {
        family.sample(&[("alert", &key.kind), ("severity", severity.as_str()), ("subject", &key.subject)], 1.0);
    }
    let help = "When a certificate expires, in seconds since 1970.";
    let mut family = out.family("muster_certificate_expiry_timestamp_seconds", Kind::Gauge, help);
    for (which, _, expires) in certificates {
        family.sample(&[("certificate", which)], expires.0 as f64 / 1e3);
    }
    let help = "When a certificate became valid, in seconds since 1970.";
    let mut family = out.family("muster_certificate_start_timestamp_seconds", Kind::Gauge, help);
    for (which, valid_from, _) in certificates {
        family.sample(&[("certificate", which)], valid_from.0 as f64 / 1e3);
    }
}
