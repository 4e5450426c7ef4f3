//! `node.outgoing`: the proxy and the authorities with which a node calls other servers.

use ports::{GetOutgoing, Outgoing, Ports, failure};
use rpc::{Call, Example, Guard, Method, NoInput, OpError, Operation, Permission, Role, human};
use url::Url;

pub(crate) fn operation() -> Operation<Ports> {
    let summary = "Show how this node calls other servers";
    Operation::new("node.outgoing", summary, (Method::Get, "/v1/outgoing"), run)
        .docs("`muster image build` gives these settings to its VM.")
        .examples(&[Example {
            command: "muster node outgoing",
            says: "the proxy, and the number of trusted authorities",
        }])
        .permission(Permission::Operate)
        .guard(Guard::Handler)
        .text(text)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Outgoing, OpError> {
    let mut outgoing =
        call.context.hosts.call(call.context.core.me(), call.deadline, GetOutgoing).await.map_err(failure)?;
    if !call.principal.may_everywhere(Role::Admin) {
        outgoing.http_proxy = outgoing.http_proxy.as_deref().and_then(without_login);
        outgoing.https_proxy = outgoing.https_proxy.as_deref().and_then(without_login);
    }
    Ok(outgoing)
}

fn without_login(proxy: &str) -> Option<String> {
    Some(Url::parse(proxy).ok()?.origin().ascii_serialization())
}

fn text(outgoing: Outgoing) -> String {
    let shown = |proxy: Option<String>| human::optional(proxy.as_deref().and_then(without_login), "none");
    let exceptions = Some(outgoing.no_proxy).filter(|list| !list.is_empty());
    format!(
        "proxy for HTTP   {}\nproxy for HTTPS  {}\nexceptions       {}\nauthorities      {}",
        shown(outgoing.http_proxy),
        shown(outgoing.https_proxy),
        human::one_line(&human::optional(exceptions, "only loopback")),
        outgoing.authorities.matches("-----BEGIN").count()
    )
}
