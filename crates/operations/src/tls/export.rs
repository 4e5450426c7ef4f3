//! `tls.export`: what clients have to trust.

use ports::Ports;
use rpc::{Call, Example, Guard, Method, NoInput, OpError, Operation, READ_ERRORS, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::latest;

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// The certificates, in PEM.
    pem: String,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("tls.export", "Print the certificate of the cluster's authority", (Method::Get, "/v1/tls/authority"), run)
        .docs(
            "Clients such as curl, Prometheus and browsers verify the nodes with it. It contains no secret. While the authority \
             is being replaced, both the old and the new certificate are printed.",
        )
        .examples(&[Example { command: "muster tls export", says: "in PEM, for `curl --cacert`" }])
        .guard(Guard::Login)
        .errors(READ_ERRORS)
        .text(|output: Output| human::many_lines(output.pem.trim_end()))
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let pem = crate::authority::bundle(&*latest(&call).await?);
    if pem.is_empty() {
        let error = OpError::not_found("the cluster has no certificate authority");
        return Err(
            error.hint("`muster access enable` creates one; with --trial, clients without a login keep working")
        );
    }
    Ok(Output { pem })
}
