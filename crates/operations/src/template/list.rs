//! `template.list`: all templates.

use ports::Ports;
use rpc::{Call, Cell, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Serialize;

use crate::image::ImageView;
use crate::listing::ReadInput;

/// A template.
#[derive(Serialize, JsonSchema)]
struct TemplateView {
    #[serde(flatten)]
    image: ImageView,
    cpus: u32,
    memory_mib: u64,
    /// The QEMU and the processor that its clones need.
    platform: String,
}

#[derive(Serialize, JsonSchema)]
struct Output {
    templates: Vec<TemplateView>,
}

const COLUMNS: &[Column] = &[
    Column::plain("TEMPLATE", "/name"),
    Column::plain("FROM", "/source"),
    Column::plain("CPUS", "/cpus"),
    Column { title: "MEMORY", pointer: "/memory_mib", cell: Cell::Mebibytes },
    Column { title: "SIZE", pointer: "/size_mib", cell: Cell::Mebibytes },
    Column::plain("NODES", "/nodes"),
    Column::duration("AGE", "/age_ms"),
    Column::plain("NEEDS", "/platform"),
];

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/templates");
    Operation::new("template.list", "List the templates", route, run)
        .docs("Shows which nodes have each. Another node fetches it for its first clone.")
        .examples(&[Example { command: "muster template list", says: "every template with its size" }])
        .guard(Guard::Handler)
        .reads_state()
        .aliases(&["ls"])
        .table("/templates", COLUMNS, "no templates; create one with `muster template create NAME --from VM`")
}

async fn run(call: Call<Ports>, input: ReadInput) -> Result<Output, OpError> {
    let metadata = input.read(&call).await?;
    let visible = metadata.images.iter().filter(|(name, _)| call.principal.sees(name));
    let views = visible.filter_map(|(name, record)| {
        let compute::Template { cpus, memory_mib, platform, .. } = *record.image.config.template.clone()?;
        Some(TemplateView { image: crate::image::view(&call, &metadata, name, record), cpus, memory_mib, platform })
    });
    Ok(Output { templates: views.collect() })
}
