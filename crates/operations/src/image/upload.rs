//! `image.upload`: sends a part of a file that is to be imported.

use ports::Ports;
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission, WRITE_ERRORS};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// An id that you choose, a new one for each file.
    #[schemars(length(min = 1, max = 64))]
    upload: String,
    /// Up to 2 MiB, in base64.
    data: String,
    /// Where the part stands in the file.
    #[serde(default)]
    offset: u64,
}

#[derive(Serialize, JsonSchema)]
struct Output {
    /// Length of the file so far.
    bytes: u64,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("image.upload", "Send a part of a file, as `image import` does", (Method::Put, "/v1/image-uploads/{upload}"), run)
        .docs(
            "The first part has offset 0. Parts may be repeated, and gaps read as zeros. An upload exists only on this node, \
             until it is imported, a part is refused, the node restarts, or no part has come for five minutes.",
        )
        .examples(&[Example { command: "muster image upload build-17 UUZJ+w==", says: "the first four bytes" }])
        .permission(Permission::Operate)
        .idempotency(Idempotency::Idempotent)
        .guard(Guard::Handler)
        .errors(WRITE_ERRORS)
        .positional(&["upload", "data"])
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let data = records::Encoding::Base64.decode("data", input.data)?;
    if input.offset == 0 {
        super::progress::check_version(&call).await?;
    }
    Ok(Output { bytes: call.context.images.upload(super::upload_id(&call, &input.upload), input.offset, data).await? })
}
