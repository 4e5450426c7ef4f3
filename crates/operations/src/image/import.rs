//! `image.import`: makes an image of an upload.

use ports::{ImageImport, ImageOrigin, Ports};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, Typed, WRITE_ERRORS};
use schemars::JsonSchema;
use serde::Deserialize;

use super::progress::{Step, check_name, follow, text};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Its name in the cluster. An image of that name is replaced.
    #[schemars(length(min = 1, max = 255))]
    name: String,
    /// The file or directory that the command line uploads; `-` is standard input. The node only records it.
    #[schemars(length(min = 1, max = 4096))]
    path: String,
    /// Which image, if the archive or layout has several.
    #[schemars(length(min = 1, max = 512))]
    tag: Option<String>,
    /// For programs: the id under which the content was sent to this node with `image upload`.
    #[schemars(length(min = 1, max = 64))]
    upload: Option<String>,
    /// For programs: any text by which to recognize this state of the source later.
    #[schemars(length(min = 1, max = 255))]
    fingerprint: Option<String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::streaming("image.import", "Import an image from a file or directory", (Method::Post, "/v1/images"), run)
        .docs(
            "Takes an OCI layout, an archive of `docker save`, a root file system, or the qcow2 or raw disk of a whole \
             system. Files may be compressed with gzip or zstd. The call reports its progress and ends once two nodes have \
             the image; ending it earlier cancels the import. VMs keep the image that they have.",
        )
        .examples(&[
            Example { command: "muster image import shop shop.tar", says: "what `docker save` wrote" },
            Example { command: "muster image import tools ./rootfs", says: "a directory" },
            Example { command: "muster image import debian debian-12.qcow2", says: "a cloud image" },
        ])
        .permission(Permission::Operate)
        .idempotency(Idempotency::Idempotent)
        .names(&["name"])
        .errors(WRITE_ERRORS)
        .positional(&["name", "path"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<Step>, OpError> {
    check_name("name", &input.name)?;
    let upload = input.upload.ok_or_else(|| {
        OpError::field("upload", "is missing: a node does not read paths")
            .hint("send the file with PUT /v1/image-uploads/{upload} first")
    })?;
    let origin = ImageOrigin::Upload {
        upload: super::upload_id(&call, &upload),
        tag: input.tag,
        fingerprint: input.fingerprint,
    };
    follow(call, ImageImport { name: input.name, source: input.path, origin }).await
}
