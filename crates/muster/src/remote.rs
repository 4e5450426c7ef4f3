//! Verbs that are operations: asked of a node's API, shown as the operation says.

use std::net::{SocketAddr, TcpStream};
use std::process::ExitCode;

use base::ErrorCode;
use clap::ArgMatches;
use frontends::render::Format;
use operations::Ports;
use rpc::{OpError, Registry, Spec};
use serde_json::Value;

use crate::client::{Answer, Client};
use crate::command::{API_DEFAULT, API_ENV};
use crate::terminal::{self, failed};
use crate::{image, output};

/// Carries out what the command line asks for.
pub(crate) fn run(registry: &Registry<Ports>, matches: &ArgMatches) -> ExitCode {
    let format = format(matches);
    let wanted = match frontends::cli::wanted(registry, matches) {
        Ok(Some(wanted)) => wanted,
        Ok(None) => {
            return failed(&OpError::new(ErrorCode::Internal, "this command has no operation"), format);
        }
        Err(error) => return failed(&error, format),
    };
    let client = Client::new(&api(matches)).with_deadline(matches.get_one::<base::Millis>("deadline").copied());
    let input = crate::stdin::fill(wanted.spec, wanted.input.clone(), std::io::stdin().lock());
    let input = match input.and_then(|input| image::with_image(&client, registry, wanted.spec, input, format)) {
        Ok(input) => input,
        Err(error) => return failed(&error, format),
    };
    let asked = std::iter::once((wanted.spec, &input)).chain(wanted.then.as_ref().map(|(spec, input)| (*spec, input)));
    for (spec, input) in asked {
        let with_files = image::run(&client, registry, spec, input, format)
            .or_else(|| crate::client_config::run(&client, spec, input, format))
            .or_else(|| crate::vm_state::wait_after_update(&client, wanted.spec, spec, input, format));
        if let Err(error) = with_files.unwrap_or_else(|| show(&client, spec, input, format)) {
            return failed(&frontends::cli::as_typed(spec, error), format);
        }
    }
    ExitCode::SUCCESS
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
    match matches.get_one::<String>("output").map(String::as_str) {
        Some("json") => Format::Json,
        Some("yaml") => Format::Yaml,
        Some("csv") => Format::Csv,
        _ => Format::Human,
    }
}

/// Carries out one operation and prints what it gives, as it comes.
pub(crate) fn show(client: &Client, spec: &Spec, input: &Value, format: Format) -> Result<(), OpError> {
    let cannot_print = |error: anyhow::Error| OpError::new(ErrorCode::Internal, format!("cannot print: {error}"));
    let print = |value: &Value| {
        let text = output::text(spec, value, format);
        let printed = if text.is_empty() { Ok(()) } else { terminal::print(text) };
        printed.map_err(cannot_print)
    };
    match client.call(spec, input)? {
        Answer::Value(first) => {
            let value = frontends::pages::whole(spec, input, first, |input| client.value(spec, input))?;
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
        Answer::Items(items) => {
            terminal::end_with_reader();
            items.into_iter().try_for_each(|item| print(&item?))
        }
    }
}
