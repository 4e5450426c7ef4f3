//! The user's manifest or Compose project, and the node's plan in terms of those files.

use clap::ArgMatches;
use compose::{Place, Translated};
use operations::outputs::Plan;
use rpc::{OpError, human};
use serde_json::{Value, json};

use super::local_images::{self, NewImage};
use super::{Applier, PLAN, facts, files};
use crate::terminal;

pub(super) enum Document {
    Manifest(String),
    Compose(Box<Project>),
}

pub(super) struct Project {
    request: compose::Request,
    translated: Translated,
    new_images: Vec<NewImage>,
}

impl Document {
    pub fn read(applier: &Applier, args: &ArgMatches) -> Result<Document, OpError> {
        let variables =
            std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
        let request = compose::Request {
            files: files::read(args)?,
            environment: variables.collect(),
            takes_host_paths: args.contains_id("host-paths"),
            builds_all: args.get_flag("build"),
            prunes: args.get_flag("prune"),
        };
        // A file that is no YAML gets that error from the translation.
        let is_manifest =
            |(_, text): &(_, String)| !compose::is_compose_file(text) && textfiles::yaml::read(text).is_ok();
        match &request.files[..] {
            [(_, text)] if !compose::is_compose_file(text) && !request.prunes => {
                return Ok(Document::Manifest(text.clone()));
            }
            all if all.iter().all(is_manifest) => {
                return Err(OpError::invalid_argument("several files and --prune are only for Compose projects")
                    .hint("apply manifests one by one, and delete with `state: absent`"));
            }
            _ => {}
        }
        let translated = facts::translate(applier, &request)?;
        for note in translated.notes.iter().chain(&files::note_on_unread_override(&request.files)) {
            terminal::complain(&format!("note: {}", human::one_line(note)));
        }
        let new_images =
            local_images::find(applier, &translated, matches!(args.try_get_one("no-cache"), Ok(Some(true))))?;
        Ok(Document::Compose(Box::new(Project { request, translated, new_images })))
    }

    pub fn plan(&self, applier: &Applier, has_steps: bool) -> Result<Value, OpError> {
        match self {
            Document::Manifest(text) => applier.call(PLAN, &json!({ "file": text, "steps": has_steps })),
            Document::Compose(project) => project.plan(applier, has_steps),
        }
    }

    /// Pulls, uploads and builds all images of a project before any app changes. Returns whether the plan has to be made again.
    pub fn provide_images(&mut self, applier: &Applier, args: &ArgMatches, plan: &Plan) -> anyhow::Result<bool> {
        let Document::Compose(project) = self else { return Ok(false) };
        let pulls: Vec<_> = plan
            .changes
            .iter()
            .flat_map(|change| &change.steps)
            .filter(|step| step.operation == "image.pull")
            .collect();
        if pulls.is_empty() && project.new_images.is_empty() {
            return Ok(false);
        }
        pulls.into_iter().try_for_each(|step| applier.take_step(step))?;
        local_images::make(applier, args, &project.translated.project, std::mem::take(&mut project.new_images))?;
        project.translated = facts::translate(applier, &project.request)?;
        Ok(true)
    }
}

impl Project {
    fn origin(&self, line: u64) -> Option<&Place> {
        self.translated.origins.get(usize::try_from(line).ok()?.checked_sub(1)?)
    }

    fn plan(&self, applier: &Applier, has_steps: bool) -> Result<Value, OpError> {
        let mut input = json!({ "file": self.translated.text, "steps": has_steps });
        if !self.new_images.is_empty() {
            input["new_images"] = self.new_images.iter().map(|image| image.change.name.as_str()).collect();
        }
        let renumbered = |message: &str| {
            let (line, rest) = message.strip_prefix("line ")?.split_once(':')?;
            Some(format!("{}:{rest}", self.origin(line.parse().ok()?)?))
        };
        let mut plan = applier.call(PLAN, &input).map_err(|error| {
            let lines: Vec<_> = error.message.lines().map(|line| renumbered(line).unwrap_or(line.to_owned())).collect();
            OpError { message: lines.join("\n"), ..error }
        })?;
        if let Some(changes) = plan["changes"].as_array_mut() {
            changes.iter_mut().for_each(|change| self.annotate(change));
            changes.splice(..0, self.new_images.iter().map(|image| json!(image.change)));
        }
        Ok(plan)
    }

    /// Gives a change its place in the user's files, and the choices that the translation has made for it.
    fn annotate(&self, change: &mut Value) {
        if let Some(Place { file, line }) = change["line"].as_u64().and_then(|line| self.origin(line)) {
            change["line"] = json!(line);
            file.iter().for_each(|file| change["file"] = json!(file));
        }
        let choices =
            self.translated.choices.iter().filter(|it| change["kind"] == it.kind && change["name"] == it.name);
        let notes: Vec<_> = change["note"].as_str().into_iter().chain(choices.map(|it| it.text.as_str())).collect();
        change["note"] = json!((!notes.is_empty()).then(|| notes.join("; ")));
    }
}
