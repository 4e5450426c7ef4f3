//! The verbs of jobs that end with a run's exit code, and their second meaning of `--output`.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{ArgMatches, ValueEnum};
use frontends::cli::{Wanted, as_typed};
use frontends::render::Format;
use operations::outputs::{RunStep, RunView};
use rpc::{OpError, Spec};
use serde_json::Value;

use crate::client::Client;
use crate::requests::{REGISTRY, decode};
use crate::{output, remote, terminal};

/// A wait outlasts a node or a leader that is away for this long.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Carries out `job run` and `job wait`.
pub(crate) fn dispatch(matches: &ArgMatches) -> Option<ExitCode> {
    matches.subcommand_matches("job")?.subcommand_name().filter(|verb| ["run", "wait"].contains(verb))?;
    let format = remote::format(matches);
    let wanted = frontends::cli::wanted(&REGISTRY, matches).transpose()?;
    let code = wanted.and_then(|wanted| run(&remote::client(matches), wanted, format));
    Some(code.map_or_else(|error| terminal::fail(&error.into(), format), |code| u8::try_from(code).unwrap_or(1).into()))
}

fn run(client: &Client, Wanted { spec, input, then, .. }: Wanted<'_>, format: Format) -> Result<i32, OpError> {
    if spec.streams {
        return wait(client, spec, input, format);
    }
    let created = client.value(spec, &input).map_err(|error| as_typed(spec, error))?;
    print(spec, &created, format)?;
    let Some((next, mut input)) = then else { return Ok(0) };
    input["run"] = decode::<RunView>(spec, &created)?.run.into();
    wait(client, next, input, format)
}

fn wait(client: &Client, spec: &Spec, mut input: Value, format: Format) -> Result<i32, OpError> {
    let mut lost_at = None;
    loop {
        let mut was_answered = false;
        let mut follow = || {
            for item in client.stream(spec, &input)? {
                let item = item?;
                was_answered = true;
                print(spec, &item, format)?;
                let Some(run) = decode::<RunStep>(spec, &item)?.run else { return Ok(0) };
                input["run"] = run.run.into();
                if let Some(code) = run.exit_code {
                    return Ok(code);
                }
            }
            Err(OpError::new(base::ErrorCode::Unreachable, "the node stopped answering; the run goes on"))
        };
        let error = match follow() {
            Err(error) if error.code.is_outage() && input["timeout_s"].is_null() => error,
            outcome => return outcome,
        };
        if was_answered {
            lost_at = Some(Instant::now());
        }
        if lost_at.is_none_or(|at| at.elapsed() > OUTAGE_MAX) {
            return Err(error);
        }
        std::thread::sleep(RETRY_PAUSE);
    }
}

fn print(spec: &Spec, value: &Value, format: Format) -> Result<(), OpError> {
    let text = output::text(spec, value, format);
    if text.is_empty() { Ok(()) } else { terminal::print(text).map_err(remote::cannot_print) }
}

/// Turns `--output TOPIC` of `job create` and `job update` into `--output-topic`, unless it names a format.
pub(crate) fn name_output_topic(words: &[OsString]) -> Vec<OsString> {
    let mut renamed = words.to_vec();
    let own: Vec<&str> =
        words.iter().map(|word| word.to_str().unwrap_or_default()).take_while(|word| *word != "--").collect();
    let Some(verb) = own.windows(2).position(|pair| matches!(pair, ["job", "create" | "update"])) else {
        return renamed;
    };
    for (at, word) in own.iter().enumerate().skip(verb) {
        let value = if *word == "--output" { own.get(at + 1).copied() } else { word.strip_prefix("--output=") };
        if value.is_some_and(|value| Format::from_str(value, false).is_err()) {
            renamed[at] = word.replacen("--output", "--output-topic", 1).into();
        }
    }
    renamed
}
