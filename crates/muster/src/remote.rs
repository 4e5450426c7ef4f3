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

/// How far back a stream looks for its place on another node.
const RESUMED_TAIL: u32 = 10_000;
/// How often a stream is taken up again without a new item.
const RESUMES_MAX: u32 = 10;

/// Carries out what the command line asks for.
pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<()> {
    if let Some(("diff", args)) = matches.subcommand() {
        return crate::apply::diff(args);
    }
    let format = format(matches);
    let mut wanted = frontends::cli::wanted(&REGISTRY, matches)?
        .ok_or_else(|| OpError::new(ErrorCode::Internal, "this command has no operation"))?;
    let client = client(matches);
    if wanted.others.is_empty() {
        return carry_out(&client, wanted, format);
    }
    let others = std::mem::take(&mut wanted.others);
    for_each_name(&client, std::iter::once(wanted).chain(others).collect(), format)
}

/// Goes on after a failure, as `rm` does. Waiting begins when all calls are made. Programs get the outputs as one list.
fn for_each_name(client: &Client, all: Vec<Wanted<'_>>, format: Format) -> anyhow::Result<()> {
    check_names(&all)?;
    let total = all.len();
    let is_one_list = matches!(format, Format::Json | Format::Yaml) && !all[0].spec.streams;
    let mut outputs = Vec::new();
    let mut waits = Vec::new();
    let mut failures = Vec::new();
    let mut fail = |spec, error| {
        let error = as_typed(spec, error);
        terminal::complain(&frontends::render::failure(&error, format));
        failures.push(error.code);
    };
    for (place, Wanted { spec, input, then, .. }) in all.into_iter().enumerate() {
        if place > 0 && format == Format::Human && spec.idempotency == rpc::Idempotency::Read {
            terminal::print("")?;
        }
        let outcome = match format {
            _ if is_one_list => client.value(spec, &input).map(|output| outputs.push(output)),
            Format::Csv if !spec.streams => {
                client.value(spec, &input).and_then(|it| output::print_item(format, &it).map_err(cannot_print))
            }
            _ => show(client, spec, &input, format),
        };
        match outcome {
            Ok(()) => waits.extend(then.map(|(wait, input)| (spec, wait, input))),
            Err(error) => fail(spec, error),
        }
    }
    if is_one_list {
        output::print_result(format, &outputs.into(), String::new())?;
    }
    for (first, wait, input) in waits {
        follow_up(client, first, wait, &input, format).unwrap_or_else(|error| fail(wait, error));
    }
    match failures.first() {
        Some(code) => Err(OpError::new(*code, format!("it failed for {} of {total} names", failures.len())).into()),
        None => Ok(()),
    }
}

/// Refuses words that are probably no names, as in `muster rm topic orders` and `muster job delete report 7`.
fn check_names(all: &[Wanted<'_>]) -> Result<(), OpError> {
    let names: Vec<_> = all.iter().filter_map(|it| it.input["name"].as_str()).collect();
    let hint = match (all[0].spec.name, names.as_slice()) {
        ("vm.delete", [noun, name, ..]) if REGISTRY.get(&format!("{}.list", noun.trim_end_matches('s'))).is_some() => {
            format!(
                "did you mean `muster {} rm {name}`? Delete a VM named {noun} by itself",
                noun.trim_end_matches('s')
            )
        }
        ("job.delete", [job, run, ..]) if run.parse::<u64>().is_ok() => {
            format!("this deletes whole jobs; did you mean `muster job cancel {job} {run}`?")
        }
        _ => return Ok(()),
    };
    Err(OpError::invalid_argument("nothing was deleted, because these may not all be names").hint(hint))
}

fn carry_out(
    client: &Client,
    Wanted { spec, input, then, verbose, .. }: Wanted<'static>,
    format: Format,
) -> anyhow::Result<()> {
    let mut input = crate::stdin::fill(spec, input, std::io::stdin().lock())?;
    if let ("vm.create" | "vm.update" | "app.deploy" | "job.create" | "job.update", Some(Value::String(image))) =
        (spec.name, input.get_mut("image"))
    {
        *image = image::ensure(client, image, format)?;
    }
    image::folder::import_typed(client, input.get_mut("folder"), format)?;
    let outcome = match spec.name {
        "image.pull" | "image.import" => image::run(client, spec, input, format),
        "user.client-config" if input["for"] == "librdkafka" && format == Format::Human => {
            client_config::run(client, spec, &input)
        }
        // Standard output has only the line, so that a script can pass it on.
        "user.invite" if format == Format::Human => client.value(spec, &input).and_then(|invitation| {
            if let Some(warning) = invitation["warning"].as_str() {
                terminal::complain(&format!("warning: {warning}"));
            }
            terminal::print(spec.text(&invitation)).map_err(cannot_print)
        }),
        _ if verbose && format == Format::Human => client.value(spec, &input).and_then(|value| {
            let value = vm_state::completed(spec.name, &value).unwrap_or(value);
            terminal::print(spec.verbose_text(&value).unwrap_or_else(|| spec.text(&value))).map_err(cannot_print)
        }),
        _ => show(client, spec, &input, format),
    };
    outcome.map_err(|error| as_typed(spec, error))?;
    if let Some((wait, input)) = then {
        follow_up(client, spec, wait, &input, format).map_err(|error| as_typed(wait, error))?;
    }
    Ok(())
}

/// Carries out the `--wait` of the operation `first`.
fn follow_up(client: &Client, first: &Spec, wait: &Spec, input: &Value, format: Format) -> Result<(), OpError> {
    match first.name {
        "vm.update" | "vm.rollback" => vm_state::wait_after_update(client, wait, input, format),
        "app.delete" | "job.delete" => {
            show(client, wait, &serde_json::json!({ "name": input["name"], "gone": true }), format)
        }
        _ => show(client, wait, input, format),
    }
}

/// A client of the node that the command line names, with its `--deadline`.
pub(crate) fn client(matches: &ArgMatches) -> Client {
    client_of(&api(matches), matches)
}

/// For commands that examine this host if its node does not answer.
pub(crate) fn diagnosing_client(matches: &ArgMatches) -> Client {
    if named_api(matches).is_some() { client(matches) } else { client(matches).with_failover(false) }
}

/// Only `--api` insists on one node. Any other address stands for its cluster.
pub(crate) fn client_of(address: &str, matches: &ArgMatches) -> Client {
    let client = Client::new(address).with_deadline(matches.get_one("deadline").copied());
    client.with_failover(!matches.contains_id("api") && address == default_api())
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
    if matches.get_flag("json") {
        return Format::Json;
    }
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
        if matches!(spec.name, "event.list" | "vm.logs") && input["follow"] == true {
            return follow(client, spec, input, &print);
        }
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

/// Follows items with rising offsets. If the node dies, another one goes on after the last item that was printed.
fn follow(
    client: &Client,
    spec: &Spec,
    input: &Value,
    print: &dyn Fn(&Value) -> Result<(), OpError>,
) -> Result<(), OpError> {
    let mut items = client.stream(spec, input)?;
    terminal::end_with_reader();
    let mut input = input.clone();
    let began = std::time::Instant::now();
    let mut printed: Option<i64> = None;
    let mut attempts = 0;
    while let Some(item) = items.next() {
        match item {
            Ok(item) if item["offset"].as_i64() > printed => {
                if attempts > 0 && spec.name == "vm.logs" && printed.map(|last| last + 1) != item["offset"].as_i64() {
                    terminal::complain("note: lines from the time of the outage may be missing here");
                }
                print(&item)?;
                printed = item["offset"].as_i64();
                input["tail"] = RESUMED_TAIL.into();
                attempts = 0;
            }
            Ok(_) => {}
            Err(error) if error.code.is_outage() && client.has_other_nodes() && attempts < RESUMES_MAX => {
                attempts += 1;
                if spec.name == "event.list" && input["tail"] == 0 {
                    input["since"] = format!("{}ms", began.elapsed().as_millis()).into();
                    input["tail"] = RESUMED_TAIL.into();
                }
                items = client.stream(spec, &input)?;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

pub(crate) fn cannot_print(error: anyhow::Error) -> OpError {
    OpError::new(ErrorCode::Internal, format!("cannot print: {error}"))
}
