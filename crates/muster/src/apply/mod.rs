//! `muster apply`: shows a node's plan for a file, asks, and makes the calls that the plan lists.

mod document;
mod facts;
mod files;
mod local_images;

use std::io::{IsTerminal, Write, stderr, stdin};
use std::time::{Duration, Instant};

use anyhow::bail;
use base::ErrorCode;
use clap::ArgMatches;
use frontends::render::{self, Format};
use operations::outputs::{Plan, PlannedChange, PlannedStep};
use rpc::{OpError, Spec, human};
use serde_json::{Value, json};

use self::document::Document;
use crate::activity::during;
use crate::client::Client;
use crate::requests::{REGISTRY, decode};
use crate::{output, remote, terminal};

const PLAN: &str = "manifest.plan";
const OVERTAKEN: &str = "the cluster has changed since the difference was shown";
/// A long file runs into rate limits.
const BUSY_PAUSE: Duration = Duration::from_millis(100);
const BUSY_MAX: Duration = Duration::from_secs(30);

struct Applier {
    client: Client,
    format: Format,
}

/// `muster diff`.
pub(crate) fn diff(args: &ArgMatches) -> anyhow::Result<()> {
    let applier = Applier { client: remote::client(args), format: remote::format(args) };
    let document = Document::read(&applier, args)?;
    let has_steps = matches!(args.try_get_one("steps"), Ok(Some(true)));
    terminal::print(output::text(applier.spec(PLAN)?, &document.plan(&applier, has_steps)?, applier.format))
}

pub(crate) fn run(args: &ArgMatches) -> anyhow::Result<()> {
    let format = remote::format(args);
    let applier = Applier { client: remote::client(args), format };
    let spec = applier.spec(PLAN)?;
    let mut document = Document::read(&applier, args)?;
    let answer = document.plan(&applier, true)?;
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
        let answer = document.plan(&applier, true)?;
        plan = decode(spec, &answer)?;
        if without_steps(answer) != shown {
            bail!(refused(OVERTAKEN, "run the command again"));
        }
    }
    if document.provide_images(&applier, args, &plan)? {
        let next = decode(spec, &document.plan(&applier, true)?)?;
        check_sequel(&plan, &next)?;
        plan = next;
    }
    applier.carry_out(&plan.changes)?;
    Ok(wait(&plan)?)
}

/// The plan that is made with the images at hand may only add the volumes that those declare. Its new notes are shown.
fn check_sequel(confirmed: &Plan, next: &Plan) -> Result<(), OpError> {
    for change in &next.changes {
        let earlier = confirmed.changes.iter().find(|it| {
            subject(it) == subject(change) && it.action == change.action && it.data_loss == change.data_loss
        });
        if earlier.is_none() && (change.kind != "volume" || change.action != "create") {
            return Err(
                OpError::failed_precondition(format!("no app was changed: {OVERTAKEN}")).hint("run the command again")
            );
        }
        if let Some(note) = change.note.as_ref().filter(|_| earlier.is_none_or(|it| it.note != change.note)) {
            terminal::complain(&format!("note: {}: {}", subject(change), human::one_line(note)));
        }
    }
    Ok(())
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

    fn wait(&self, app: &str) -> Result<(), OpError> {
        self.follow("app.wait", &json!({ "name": app }))
    }

    fn follow(&self, operation: &str, input: &Value) -> Result<(), OpError> {
        let spec = self.spec(operation)?;
        for step in self.client.stream(spec, input)? {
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
            ("volume.update", _) => self.follow(operation, input),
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
                OpError::new(
                    error.code,
                    format!(
                        "{}: {subject}: {}",
                        compose::Place { file: change.file.clone(), line: change.line },
                        error.message
                    ),
                )
                .hint(format!("{remedy}{done} of {all} changes were made; apply the file again for the rest"))
            })?;
            if self.format == Format::Human {
                report(&format!("{title} is {}d", human::one_line(&change.action)));
            }
        }
        Ok(())
    }
}
