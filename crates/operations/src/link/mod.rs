//! Links. Only administrators change them: nodes send secrets to whatever address a link names, and take ACLs from there.

mod create;
pub(crate) mod declared;
mod delete;
mod list;
mod promote;
mod settings;
mod status;
mod update;
mod view;

use metadata::Metadata;
use metadata::links::LinkRecord;
use rpc::OpError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Named {
    /// The link.
    #[schemars(length(min = 1, max = 128))]
    name: String,
}

pub(crate) fn operations() -> [rpc::Operation<ports::Ports>; 6] {
    [
        create::operation(),
        delete::operation(),
        list::operation(),
        promote::operation(),
        status::operation(),
        update::operation(),
    ]
}

fn find<'a>(metadata: &'a Metadata, name: &str) -> Result<&'a LinkRecord, OpError> {
    metadata
        .links
        .get(name)
        .ok_or_else(|| OpError::not_found(format!("there is no link {name:?}")).hint("`muster link list` shows all"))
}
