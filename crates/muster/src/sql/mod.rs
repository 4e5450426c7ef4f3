//! `muster sql` and `muster topic export`.

mod export;
mod progress;
mod prompt;
mod results;

use std::io::{IsTerminal, Read};
use std::path::PathBuf;
use std::time::Instant;

use anyhow::Context;
use base::ErrorCode;
use clap::ArgMatches;
use frontends::render::Format;
use operations::outputs::{QueryItem, QuerySummary};
use rpc::{OpError, Spec};
use serde_json::Value;

pub(crate) use self::export::export;
use self::progress::ProgressLine;
use self::results::Results;
use crate::client::Client;
use crate::requests::REGISTRY;
use crate::{remote, terminal};

pub(crate) static ENGINE: node::EmbeddedEngine =
    node::EmbeddedEngine(include!(concat!(env!("OUT_DIR"), "/query_engine.rs")));

const SCRIPT_BYTES_MAX: usize = 4 << 20;

fn spec(name: &str) -> &'static Spec {
    REGISTRY.get(name).expect("it is registered").spec()
}

pub(crate) fn run(args: &ArgMatches) -> anyhow::Result<()> {
    let options = Value::Object(frontends::cli::fields(spec("sql.query"), args)?);
    let runner = Runner { client: remote::client(args), format: remote::format(args), options };
    let script = match (runner.options["query"].as_str(), args.get_one::<PathBuf>("file")) {
        (Some(_), Some(_)) => return Err(terminal::misuse("give either a query or --file")),
        (None, Some(path)) if path != "-" => read_file(path)?,
        (Some(text), _) if text != "-" => text.to_owned(),
        (None, None) if std::io::stdin().is_terminal() => return prompt::run(&runner),
        _ => read_text(std::io::stdin()).context("cannot read standard input")?,
    };
    let statements = query_protocol::text::statements(&script).all;
    if statements.is_empty() {
        return Err(terminal::misuse("there is no statement: try `muster sql \"show tables\"`"));
    }
    terminal::end_with_reader();
    for statement in statements {
        if let Err(mut error) = runner.run(statement, &|| false) {
            if let Some(OpError { message, .. }) = error.downcast_mut()
                && let Some(placed) = query_protocol::text::with_place_in(&script, statement, message)
            {
                *message = placed;
            }
            return Err(error);
        }
    }
    Ok(())
}

fn read_file(path: &std::path::Path) -> anyhow::Result<String> {
    std::fs::File::open(path).and_then(read_text).with_context(|| format!("cannot read {}", path.display()))
}

fn read_text(from: impl Read) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    if from.take(SCRIPT_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)? > SCRIPT_BYTES_MAX {
        return Err(std::io::Error::other(format!("it is larger than {}", rpc::human::limit(SCRIPT_BYTES_MAX as u64))));
    }
    let text = textfiles::files::text(&bytes)?;
    Ok(if text.contains('\n') { text } else { text.replace('\r', "\n") })
}

struct Runner {
    client: Client,
    format: Format,
    /// The flags, as fields of the input.
    options: Value,
}

impl Runner {
    fn run(&self, statement: &str, is_cancelled: &dyn Fn() -> bool) -> anyhow::Result<()> {
        let spec = spec("sql.query");
        let began = Instant::now();
        let mut input = terminal::merged(
            self.options.clone(),
            serde_json::json!({ "query": statement, "as_text": true, "progress": true }),
        );
        rpc::validate(spec.input(), &mut input).map_err(|error| frontends::cli::as_typed(spec, error))?;
        let mut results = Results::new(self.format, self.options["as_text"] == true);
        let mut progress = ProgressLine::new(self.options["progress"] == true);
        for item in self.client.stream(spec, &input)? {
            anyhow::ensure!(!is_cancelled(), "the query was cancelled");
            let item: QueryItem = serde_json::from_value(item?)?;
            progress.show(item.progress.as_ref());
            if let Some(columns) = item.columns {
                results.begin(columns)?;
            }
            results.add(item.rows.unwrap_or_default())?;
            if let Some(summary) = item.summary {
                results.finish()?;
                if self.format == Format::Human && terminal::is_read_by_a_person() {
                    let plural = if summary.rows == 1 { "" } else { "s" };
                    terminal::complain(&format!(
                        "({} row{plural}, {:.2} s)",
                        summary.rows,
                        began.elapsed().as_secs_f64()
                    ));
                }
                warn(&summary);
                return Ok(());
            }
        }
        Err(incomplete())
    }
}

fn warn(summary: &QuerySummary) {
    if summary.truncated {
        terminal::complain("note: there are more rows than --limit");
    }
    for warning in &summary.warnings {
        terminal::complain(&format!("warning: {}", rpc::human::one_line(warning)));
    }
}

fn incomplete() -> anyhow::Error {
    OpError::new(ErrorCode::Unreachable, "the node stopped before the result was complete").hint("run it again").into()
}
