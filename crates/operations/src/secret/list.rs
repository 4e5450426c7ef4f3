//! `secret.list`: the secrets, without their values.

use ports::Ports;
use rpc::{Call, Column, Example, Guard, Method, NoInput, OpError, Operation};
use schemars::JsonSchema;
use serde::Serialize;

use crate::common::{age_ms, latest};

#[derive(Serialize, JsonSchema)]
struct Output {
    secrets: Vec<SecretView>,
}

#[derive(Serialize, JsonSchema)]
struct SecretView {
    name: String,
    /// How many values it has had.
    version: u64,
    /// Of its present value.
    age_ms: u64,
    /// Whether it opens only with the nodes' `secrets_key_file`.
    key_file: bool,
    /// How many VMs and webhooks refer to it.
    uses: usize,
}

const COLUMNS: &[Column] = &[
    Column::plain("NAME", "/name"),
    Column::plain("VERSION", "/version"),
    Column::plain("USES", "/uses"),
    Column::plain("KEY FILE", "/key_file"),
    Column::duration("AGE", "/age_ms"),
];

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("secret.list", "List the secrets", (Method::Get, "/v1/secrets"), run)
        .docs("Values are never shown.")
        .examples(&[Example { command: "muster secret list", says: "all secrets, and whether they are in use" }])
        .guard(Guard::Handler)
        .reads_state()
        .aliases(&["ls"])
        .table("/secrets", COLUMNS, "no secrets; create one with `muster secret put`")
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    let secrets =
        metadata.secrets.iter().filter(|(name, _)| call.principal.sees(name)).map(|(name, secret)| SecretView {
            name: name.clone(),
            version: secret.version,
            age_ms: age_ms(&call, secret.changed),
            key_file: metadata.cluster_keys.get(&secret.value.key).is_some_and(|key| key.file_check.is_some()),
            uses: metadata.secret_users(name).count(),
        });
    Ok(Output { secrets: secrets.collect() })
}
