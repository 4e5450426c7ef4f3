//! Tells builds and the doctor how this node calls other servers, and which of those it cannot reach.

use ports::{Finding, GetOutgoing, Outgoing};
use tls::outgoing::{Unreachable, proxy};
use workers::Services;

pub(crate) fn serve(services: &Services) {
    services.answer(|GetOutgoing| async {
        let proxies = proxy::current();
        Ok(Outgoing {
            http_proxy: proxies.http.as_ref().map(ToString::to_string),
            https_proxy: proxies.https.as_ref().map(ToString::to_string),
            no_proxy: proxies.exceptions.clone(),
            authorities: tokio::task::spawn_blocking(tls::host_authorities_pem).await.unwrap_or_default(),
        })
    });
}

pub(crate) async fn findings() -> Vec<Finding> {
    let finding = |failure: Unreachable| {
        let remedy = failure.cause.remedy().unwrap_or(match (&failure.proxy, failure.cause.is_lasting()) {
            (_, true) => "correct the server's certificate, or the address at which muster calls it",
            (Some(_), _) => "check the setting `proxy`, and that the proxy runs",
            (None, _) => "check that it runs, and allow it in the firewall or set `proxy`; ignore this if the address was mistyped",
        });
        Finding::warning(
            "servers",
            format!("it has lately called a server that it cannot reach: {}", failure.problem()),
            remedy,
        )
    };
    tls::outgoing::still_failing().await.into_iter().map(finding).collect()
}
