//! Jobs in a manifest. As for a VM, a setting that an entry leaves out goes back to its default.

use compute::job::{JobRecord, JobSpec, Missed};
use metadata::{Command, Metadata};
use ports::Ports;
use rpc::{Call, OpError, Role, require};
use serde_json::{Value, json};

use super::settings::{JobSettings, defaults};
use crate::declaration::change::Change;
use crate::declaration::{Kind, Planner, concise, exact_time, items, typed};
use crate::vm::declared::{complete, drop_hidden, pull_if_missing};
use crate::vm::entry::{self, SENSITIVE, comparable};

pub(crate) const KIND: Kind = Kind { list: "jobs", noun: "job", schema, present, absent, export };

fn schema() -> Value {
    let mut schema = rpc::schema_of::<JobSettings>();
    schema["properties"]["name"] = json!({ "type": "string", "maxLength": compute::limits::JOB_NAME_BYTES_MAX });
    schema["required"] = json!(["name"]);
    schema
}

/// The settings that a VM lacks. Those with their default are null or empty.
fn own_fields(spec: &JobSpec) -> [(&'static str, Value); 15] {
    let JobSpec { vm, retries, timeout_ms, count, parallel, priority, after, schedule, overlap, each } = spec;
    let default = defaults(vm.clone(), each.clone());
    let schedule = schedule.as_ref();
    let each = each.as_ref();
    [
        ("retries", json!((*retries != default.retries).then_some(retries))),
        ("timeout", json!(timeout_ms.map(exact_time))),
        ("count", json!((*count != default.count).then_some(count))),
        ("parallel", json!((*parallel != default.parallel).then_some(parallel))),
        ("priority", json!((*priority != default.priority).then_some(priority))),
        ("after", json!(after)),
        ("overlap", json!(overlap.map(|overlap| overlap.to_string()))),
        ("schedule", json!(schedule.map(|it| &it.cron))),
        ("timezone", json!(schedule.map(|it| &it.timezone))),
        ("missed", json!(schedule.filter(|it| it.missed != Missed::Latest).map(|it| it.missed.to_string()))),
        ("each", json!(each.map(|it| &it.topic))),
        ("output_topic", json!(each.map(|it| &it.output))),
        ("dead_letters", json!(each.map(|it| &it.dead_letters))),
        ("batch", json!(each.map(|it| it.batch))),
        ("format", json!(each.filter(|it| it.json).map(|_| "json"))),
    ]
}

pub(super) fn describe(metadata: &Metadata, job: &JobRecord) -> Value {
    let mut entry = entry::describe(metadata, &job.spec.vm);
    entry["name"] = json!(job.name);
    for (field, value) in own_fields(&job.spec) {
        entry[field] = value;
    }
    concise(entry)
}

fn export(call: &Call<Ports>, metadata: &Metadata) -> Vec<Value> {
    let jobs = metadata.jobs.values().filter(|job| call.principal.sees(&job.name) && !job.deleting);
    jobs.map(|job| describe(metadata, job)).collect()
}

fn present(planner: &mut Planner<'_>, change: &mut Change, entry: &Value) -> Result<(), OpError> {
    require(&planner.call.principal, Role::Operator, &change.name)?;
    let existing = planner.state.jobs.get(&change.name).cloned();
    let before = existing.as_ref().map(|job| describe(&planner.state, job)).unwrap_or_default();
    let mut input = entry.clone();
    input["state"].take();
    drop_hidden(&mut input, &before)?;
    if let Some(image) = entry["image"].as_str().filter(|image| before["image"] != *image) {
        pull_if_missing(planner, change, image)?;
    }
    let warnings = typed::<JobSettings>(&input)?.warnings(&planner.state, &change.name);
    let (operation, planned) = match &existing {
        None => ("job.create", super::create::plan(planner.call, &planner.state, typed(&input)?)?),
        Some(job) => {
            complete(planner, &job.spec.vm, entry, &mut input)?;
            // The entry's own values are applied afterwards.
            input["unset"] =
                items(&input["unset"]).cloned().chain(own_fields(&job.spec).map(|(field, _)| json!(field))).collect();
            ("job.update", super::update::plan(planner.call, &planner.state, typed(&input)?)?)
        }
    };
    planner.rehearse(Command::ChangeJob { name: change.name.clone(), change: planned })?;
    let job = super::find(&planner.state, &change.name)?;
    if existing.as_ref().is_none_or(|old| old.spec != job.spec) {
        change.step(operation, input);
        change.add_notes(warnings);
        let mut before = existing.as_ref().map(|_| comparable(before)).unwrap_or_default();
        let mut after = comparable(describe(&planner.state, job));
        if let Some((old, new)) =
            existing.as_ref().and_then(|old| old.spec.vm.imported_image().zip(job.spec.vm.imported_image()))
        {
            before["image_digest"] = json!(old.digest);
            after["image_digest"] = json!(new.digest);
        }
        change.compare(&before, &after);
        change.hide(&SENSITIVE);
    }
    Ok(())
}

fn absent(planner: &mut Planner<'_>, change: &mut Change, _: &Value) -> Result<(), OpError> {
    require(&planner.call.principal, Role::Operator, &change.name)?;
    let state = &mut planner.state;
    let Some(job) = state.jobs.remove(&change.name) else { return Ok(()) };
    for vm in job.started_runs().flat_map(|run| run.running()).filter_map(|attempt| state.vms.remove(&attempt.vm)) {
        state.vm_names.remove(&vm.name);
    }
    change.step("job.delete", json!({ "name": job.name }));
    // Later changes may delete its volumes or secrets.
    change.step("job.wait", json!({ "name": job.name, "gone": true, "timeout_s": 900 }));
    Ok(())
}
