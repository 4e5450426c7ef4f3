//! `muster apply`: shows a node's plan for a file, asks, and makes the calls that the plan lists.

use std::io::{IsTerminal, Write, stderr, stdin};
use std::time::{Duration, Instant};

use anyhow::bail;
use base::ErrorCode;
use clap::ArgMatches;
use frontends::render::{self, Format};
use operations::outputs::{Plan, PlannedChange, PlannedStep};
use rpc::{OpError, Spec, human};
use serde_json::{Value, json};

use crate::activity::during;
use crate::client::Client;
use crate::requests::{REGISTRY, decode};
use crate::{output, remote, terminal};

const PLAN: &str = "manifest.plan";
/// A long file runs into rate limits.
const BUSY_PAUSE: Duration = Duration::from_millis(100);
const BUSY_MAX: Duration = Duration::from_secs(30);

/// The input of `manifest.plan`.
struct File {
    input: Value,
    /// For a Compose file: the line from which each line of the manifest comes.
    origins: Vec<usize>,
}

impl File {
    fn origin(&self, line: usize) -> usize {
        line.checked_sub(1).and_then(|index| self.origins.get(index)).copied().unwrap_or(line)
    }
}

struct Applier {
    client: Client,
    format: Format,
}

/// `muster diff`.
pub(crate) fn diff(args: &ArgMatches) -> anyhow::Result<()> {
    let applier = Applier { client: remote::client(args), format: remote::format(args) };
    let answer = applier.plan(&applier.read(args)?)?;
    terminal::print(output::text(applier.spec(PLAN)?, &answer, applier.format))
}

pub(crate) fn run(args: &ArgMatches) -> anyhow::Result<()> {
    let format = remote::format(args);
    let applier = Applier { client: remote::client(args), format };
    let spec = applier.spec(PLAN)?;
    let mut file = applier.read(args)?;
    file.input["steps"] = true.into();
    let answer = applier.plan(&file)?;
    let mut plan: Plan = decode(spec, &answer)?;
    let shown = without_steps(answer);
    let text = output::text(spec, &shown, format);
    let wait = |plan: &Plan| plan.apps.iter().filter(|_| args.get_flag("wait")).try_for_each(|app| applier.wait(app));
    if args.get_flag("dry-run") {
        return terminal::print(text);
    }
    if plan.changes.is_empty() {
        terminal::print(text)?;
        return Ok(wait(&plan)?);
    }
    report(&text);
    if !args.get_flag("allow-data-loss") {
        refuse_data_loss(&plan)?;
    }
    if !args.get_flag("yes") {
        if stdin().is_terminal() && !terminal::is_read_by_a_person() {
            terminal::complain(&render::output(spec, &shown, Format::Human));
        }
        confirm()?;
        let answer = applier.plan(&file)?;
        plan = decode(spec, &answer)?;
        if without_steps(answer) != shown {
            bail!(refused("the cluster has changed since the difference was shown", "run the command again"));
        }
    }
    applier.carry_out(&plan.changes)?;
    Ok(wait(&plan)?)
}

/// The plan as the node sent it, but without the steps, which have the values of variables and files.
fn without_steps(mut plan: Value) -> Value {
    for change in plan["changes"].as_array_mut().into_iter().flatten() {
        change["steps"] = Value::Array(Vec::new());
    }
    plan
}

fn subject(change: &PlannedChange) -> String {
    human::one_line(&format!("{} {}", change.kind, change.name))
}

/// Unlike `terminal::print()` it goes on without a reader: `| head` must not end the command halfway, with success.
fn report(text: &str) {
    let _ = writeln!(crate::escape::Escaping::new(std::io::stdout()), "{text}");
}

fn refused(reason: &str, hint: &str) -> OpError {
    OpError::failed_precondition(format!("nothing was changed: {reason}")).hint(hint)
}

fn refuse_data_loss(plan: &Plan) -> Result<(), OpError> {
    let losing: Vec<String> = plan.changes.iter().filter(|it| it.data_loss.is_some()).map(subject).collect();
    if losing.is_empty() {
        return Ok(());
    }
    let reason = format!("{} would lose data", human::shorten(&losing.join(", "), 200));
    Err(refused(&reason, "add --allow-data-loss if that is intended"))
}

fn confirm() -> anyhow::Result<()> {
    if !stdin().is_terminal() {
        return Err(refused("there is no terminal to ask on", "add --yes to apply the file, or --dry-run").into());
    }
    write!(stderr(), "Apply these changes? [y/N] ")?;
    let mut answer = String::new();
    stdin().read_line(&mut answer)?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(refused("it was not confirmed", "answer y to apply the file").into()),
    }
}

impl Applier {
    fn spec(&self, operation: &str) -> Result<&Spec, OpError> {
        let unknown = || refused(&format!("this muster has no operation {operation:?}"), "use the nodes' version");
        Ok(REGISTRY.get(operation).ok_or_else(unknown)?.spec())
    }

    fn call(&self, operation: &str, input: &Value) -> Result<Value, OpError> {
        let (spec, began) = (self.spec(operation)?, Instant::now());
        loop {
            match self.client.value(spec, input) {
                Err(error) if error.code == ErrorCode::Busy && began.elapsed() < BUSY_MAX => {
                    std::thread::sleep(BUSY_PAUSE)
                }
                outcome => return outcome,
            }
        }
    }

    fn read(&self, args: &ArgMatches) -> Result<File, OpError> {
        let mut input = Value::Object(frontends::cli::fields(self.spec(PLAN)?, args)?);
        let path = args.get_one::<String>("file").map_or("-", String::as_str);
        let has_image = |name: &str| self.call("image.inspect", &json!({ "name": name })).is_ok();
        // A node of release 0.3.0 refuses the fields that it does not know.
        let is_at_version_5 =
            || self.call("cluster.version", &json!({})).map_or(true, |it| it["active"].as_u64() >= Some(5));
        let variables =
            std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
        let text = input["file"].as_str().unwrap_or_default();
        let Some(translated) =
            compose::translate(text, path.as_ref(), variables.collect(), &has_image, &is_at_version_5)?
        else {
            return Ok(File { input, origins: Vec::new() });
        };
        for note in &translated.notes {
            terminal::complain(&format!("note: {}", human::one_line(note)));
        }
        input["file"] = translated.text.into();
        Ok(File { input, origins: translated.origins })
    }

    /// Asks for the plan, and makes its line numbers those of the user's file.
    fn plan(&self, file: &File) -> Result<Value, OpError> {
        let renumbered = |message: &str| {
            let (line, rest) = message.strip_prefix("line ")?.split_once(':')?;
            Some(format!("line {}:{rest}", file.origin(line.parse().ok()?)))
        };
        let mut plan = self.call(PLAN, &file.input).map_err(|error| {
            let lines: Vec<_> = error.message.lines().map(|line| renumbered(line).unwrap_or(line.to_owned())).collect();
            OpError { message: lines.join("\n"), ..error }
        })?;
        for change in plan["changes"].as_array_mut().into_iter().flatten() {
            change["line"] = json!(change["line"].as_u64().map(|line| file.origin(line as usize)));
        }
        Ok(plan)
    }

    fn wait(&self, app: &str) -> Result<(), OpError> {
        let spec = self.spec("app.wait")?;
        for step in self.client.stream(spec, &json!({ "name": app }))? {
            let step = step?;
            if self.format == Format::Human {
                report(&output::text(spec, &step, self.format));
            }
        }
        Ok(())
    }

    fn take_step(&self, step: &PlannedStep) -> Result<(), OpError> {
        let PlannedStep { operation, input } = step;
        match (operation.as_str(), input["reference"].as_str()) {
            // A pull needs the logins that are saved on this machine.
            ("image.pull", Some(reference)) => crate::image::ensure(&self.client, reference, self.format).map(drop),
            _ => self.call(operation, input).map(drop),
        }
    }

    fn carry_out(&self, changes: &[PlannedChange]) -> Result<(), OpError> {
        // Nothing is changed unless this release knows all operations.
        for step in changes.iter().flat_map(|change| &change.steps) {
            self.spec(&step.operation)?;
        }
        let all = changes.len();
        for (done, change) in changes.iter().enumerate() {
            let subject = subject(change);
            let title = format!("[{}/{all}] {subject}", done + 1);
            let make = || change.steps.iter().try_for_each(|step| self.take_step(step));
            during(&title, make).map_err(|error| {
                let remedy = error.hint.map(|hint| format!("{hint}\n  ")).unwrap_or_default();
                OpError::new(error.code, format!("line {}: {subject}: {}", change.line, error.message))
                    .hint(format!("{remedy}{done} of {all} changes were made; apply the file again for the rest"))
            })?;
            if self.format == Format::Human {
                report(&format!("{title} is {}d", human::one_line(&change.action)));
            }
        }
        Ok(())
    }
}
