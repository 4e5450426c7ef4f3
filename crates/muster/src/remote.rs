//! Verbs that are operations: asked of a node's API, shown as the operation says.

use std::net::{SocketAddr, TcpStream};

use base::ErrorCode;
use clap::{ArgMatches, ValueEnum};
use frontends::cli::{Wanted, as_typed};
use frontends::render::Format;
use rpc::{OpError, Spec};
use serde_json::Value;

use crate::client::Client;
use crate::command::{API_DEFAULT, API_ENV};
use crate::requests::REGISTRY;
use crate::{client_config, image, output, terminal, vm_state};

/// Carries out what the command line asks for.
pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<()> {
    if let Some(("diff", args)) = matches.subcommand() {
        return crate::apply::diff(args);
    }
    let format = format(matches);
    let Wanted { spec, input, then } = frontends::cli::wanted(&REGISTRY, matches)?
        .ok_or_else(|| OpError::new(ErrorCode::Internal, "this command has no operation"))?;
    let client = client(matches);
    let mut input = crate::stdin::fill(spec, input, std::io::stdin().lock())?;
    if let ("vm.create" | "vm.update" | "app.deploy" | "job.create" | "job.update", Some(Value::String(image))) =
        (spec.name, input.get_mut("image"))
    {
        *image = image::ensure(&client, image, format)?;
    }
    let is_deletion = matches!(spec.name, "app.delete" | "job.delete");
    let is_update = matches!(spec.name, "vm.update" | "vm.rollback");
    for (spec, input) in std::iter::once((spec, input)).chain(then) {
        let outcome = match spec.name {
            "image.pull" | "image.import" => image::run(&client, spec, input, format),
            "user.client-config" if input["for"] == "librdkafka" && format == Format::Human => {
                client_config::run(&client, spec, &input)
            }
            "vm.wait" if is_update => vm_state::wait_after_update(&client, spec, &input, format),
            "app.wait" | "job.wait" if is_deletion => {
                show(&client, spec, &serde_json::json!({ "name": input["name"], "gone": true }), format)
            }
            _ => show(&client, spec, &input, format),
        };
        outcome.map_err(|error| as_typed(spec, error))?;
    }
    Ok(())
}

/// A client of the node that the command line names, with its `--deadline`.
pub(crate) fn client(matches: &ArgMatches) -> Client {
    Client::new(&api(matches)).with_deadline(matches.get_one("deadline").copied())
}

/// `muster version`.
pub(crate) fn version(matches: &ArgMatches) -> anyhow::Result<()> {
    let version = env!("CARGO_PKG_VERSION");
    match format(matches) {
        Format::Human => terminal::print(format!("muster {version}")),
        format => output::print_item(format, &serde_json::json!({ "version": version })),
    }
}

/// The API to ask: `--api`, the environment, the last login, or this machine.
pub(crate) fn api(matches: &ArgMatches) -> String {
    matches.get_one::<String>("api").cloned().unwrap_or_else(default_api)
}

pub(crate) fn default_api() -> String {
    implied_api().unwrap_or_else(|| API_DEFAULT.to_owned())
}

pub(crate) fn named_api(matches: &ArgMatches) -> Option<String> {
    matches.get_one::<String>("api").cloned().or_else(implied_api)
}

fn implied_api() -> Option<String> {
    let last_login = || Some(crate::login::store::load().ok()?.first()?.address.clone());
    crate::client::route::setting(API_ENV).or_else(last_login).or_else(own_node)
}

/// A node on this host that has the default port, but not on loopback.
fn own_node() -> Option<String> {
    let elsewhere =
        |api: &SocketAddr| api.port() == node::API_PORT && !api.ip().is_loopback() && !api.ip().is_unspecified();
    let api = frontends::socket::local_apis()
        .into_iter()
        .filter(elsewhere)
        .find(|api| frontends::socket::connect(*api).is_some())?;
    TcpStream::connect(API_DEFAULT).is_err().then(|| api.to_string())
}

/// How to answer: `--output`.
pub(crate) fn format(matches: &ArgMatches) -> Format {
    let name = matches.get_one::<String>("output");
    name.and_then(|name| Format::from_str(name, false).ok()).unwrap_or(Format::Human)
}

/// Carries out one operation and prints what it gives, as it comes.
pub(crate) fn show(client: &Client, spec: &Spec, input: &Value, format: Format) -> Result<(), OpError> {
    let print = |value: &Value| {
        let text = output::text(spec, value, format);
        let printed = if text.is_empty() { Ok(()) } else { terminal::print(text) };
        printed.map_err(cannot_print)
    };
    if spec.streams {
        let mut items = client.stream(spec, input)?;
        terminal::end_with_reader();
        return items.try_for_each(|item| print(&item?));
    }
    let value = frontends::pages::whole(spec, input, client.value(spec, input)?, |input| client.value(spec, input))?;
    let wants_bytes = format == Format::Human && !terminal::is_read_by_a_person();
    match spec.bytes(&value).filter(|_| wants_bytes) {
        Some(bytes) => terminal::write(&bytes).map_err(cannot_print)?,
        None => print(&value)?,
    }
    if let Some(rest) = frontends::pages::rest(spec, &value).filter(|_| format == Format::Human) {
        terminal::complain(&rest);
    }
    Ok(())
}

pub(crate) fn cannot_print(error: anyhow::Error) -> OpError {
    OpError::new(ErrorCode::Internal, format!("cannot print: {error}"))
}
