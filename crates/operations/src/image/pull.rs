//! `image.pull`: imports an image from a registry.

use ports::{ImageImport, ImageOrigin, Ports};
use rpc::{Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission, Role, Typed, WRITE_ERRORS};
use schemars::JsonSchema;
use serde::Deserialize;

use super::progress::{Step, check_name, follow, text};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// As for Docker: `[REGISTRY/]NAME[:TAG][@DIGEST]`.
    #[schemars(length(min = 1, max = 512))]
    reference: String,
    /// Its name in the cluster; by default the reference.
    #[schemars(length(min = 1, max = 255))]
    name: Option<String>,
    /// Log in to the registry as this user.
    username: Option<String>,
    /// The user's password or token; on the command line, `-` reads it from standard input.
    password: Option<String>,
    /// Allow plain HTTP for a registry that is not on loopback.
    #[serde(default)]
    insecure: bool,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::streaming("image.pull", "Import an image from a registry", (Method::Post, "/v1/image-pulls"), run)
        .docs(
            "The node downloads the image, unless the name already stands for the same manifest. The call reports its \
             progress and ends once two nodes have the image; ending it earlier cancels the download. VMs keep the image \
             that they have. The command line uses credentials that `docker login` has saved; nodes never store them.",
        )
        .examples(&[
            Example { command: "muster image pull nginx:1.27", says: "from Docker Hub" },
            Example { command: "muster image pull localhost:5000/shop:v2 --name shop", says: "under a shorter name" },
        ])
        .permission(Permission::Operate)
        .idempotency(Idempotency::Idempotent)
        .guard(Guard::Handler)
        .audited(&["name"])
        .errors(WRITE_ERRORS)
        .positional(&["reference"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<Step>, OpError> {
    let (field, name) = input.name.map_or(("reference", input.reference.clone()), |name| ("name", name));
    rpc::require(&call.principal, Role::Operator, &name)
        .map_err(|error| error.hint("give it a name within your prefix: `muster image pull REFERENCE --name NAME`"))?;
    check_name(field, &name)?;
    call.resolved("name", &name);
    if input.username.is_some() != input.password.is_some() {
        return Err(OpError::field("username", "and `password` must be given together"));
    }
    let origin = ImageOrigin::Registry { login: input.username.zip(input.password), insecure: input.insecure };
    follow(call, ImageImport { name, source: input.reference, origin }).await
}
