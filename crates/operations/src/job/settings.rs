//! The settings of a job: those of a VM, and when and how often it runs.

use compute::Restart;
use compute::job::{Each, JobSpec, Missed, Overlap, Schedule, ScheduleError};
use metadata::Metadata;
use ports::Ports;
use rpc::{Call, OpError, Role};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::common::not_valid;
use crate::rights::authorize_topics;
use crate::vm::settings::{Settings, default_options, must_be, names_a_program, set};

const TIMEOUT_MS_MAX: u64 = 30 * 86_400_000;
/// The defaults with `each`.
const EACH_RETRIES: u32 = 2;
const EACH_PARALLEL: u32 = 4;
/// The settings of a VM that a job cannot have.
pub(super) const REFUSED_FLAGS: &[&str] = &["keep_root", "restart"];

#[derive(Deserialize, JsonSchema)]
pub(super) struct JobSettings {
    #[serde(flatten)]
    pub vm: Settings,
    /// How often a failed attempt is repeated, with growing pauses; by default 0, or 2 with `each`.
    #[schemars(range(max = 100))]
    retries: Option<u32>,
    /// Stop an attempt that runs for longer, such as `30m`; by default never, or after `5m` with `each`.
    timeout: Option<String>,
    /// Tasks of a run, each with its own MUSTER_INDEX; by default 1.
    #[schemars(range(min = 1, max = 100_000))]
    count: Option<u32>,
    /// Tasks of a run at a time; by default 1. With `each`, the job's VMs at a time; by default 4.
    #[schemars(range(min = 1, max = 1_000))]
    parallel: Option<u32>,
    /// Runs with a higher priority get VMs first; by default 0. Above 0 needs the role operator without a prefix.
    #[schemars(range(min = -1_000, max = 1_000))]
    priority: Option<i32>,
    /// A run waits for the runs of these jobs, and fails unless they succeed.
    #[schemars(length(max = 32), inner(length(min = 1, max = 50)))]
    after: Option<Vec<String>>,
    /// When to run, as for cron: `0 3 * * *` or `@hourly`. A sixth field in front gives seconds.
    #[schemars(length(min = 1, max = 255))]
    schedule: Option<String>,
    /// The time zone of the schedule, such as `Europe/Berlin`; by default UTC.
    #[schemars(length(min = 1, max = 63))]
    timezone: Option<String>,
    /// The rule for a run that is due before the last has ended; by default `skip` with a schedule, otherwise `allow`.
    #[schemars(extend("enum" = ["allow", "queue", "skip", "replace", null]))]
    overlap: Option<String>,
    /// The ticks that are made up for after the cluster was down; by default `latest`.
    #[schemars(extend("enum" = ["latest", "skip", "all", null]))]
    missed: Option<String>,
    /// Run a VM for each record of this topic, with the record on standard input.
    #[schemars(length(min = 1, max = 249))]
    each: Option<String>,
    /// With `each`: write each line of standard output to this topic, exactly once. `--output TOPIC` is the same.
    #[schemars(length(min = 1, max = 249))]
    output_topic: Option<String>,
    /// With `each`: the topic for records that still fail after all retries; by default NAME.dead-letters.
    #[schemars(length(min = 1, max = 249))]
    dead_letters: Option<String>,
    /// With `each`: the most records for one VM; by default 1.
    #[schemars(range(min = 1, max = 10_000))]
    batch: Option<u32>,
    /// With `each`: a line of input or output is a bare value (the default), or JSON with key, value and headers.
    #[schemars(extend("enum" = ["value", "json", null]))]
    format: Option<String>,
}

impl JobSettings {
    /// `current` with these settings, or the settings of a new job.
    pub fn apply(
        self,
        call: &Call<Ports>,
        metadata: &Metadata,
        name: &str,
        current: Option<JobSpec>,
    ) -> Result<JobSpec, OpError> {
        self.vm.authorize(call, metadata)?;
        let schedule = self.schedule(call, current.as_ref().and_then(|spec| spec.schedule.clone()))?;
        let each = self.each(current.as_ref().and_then(|spec| spec.each.clone()))?;
        let mut spec = match current {
            Some(current) => JobSpec { vm: self.vm.apply(metadata, current.vm)?, each, ..current },
            None => defaults(self.vm.create(metadata, default_options())?, each),
        };
        spec.schedule = schedule;
        if self.priority > Some(metadata.jobs.get(name).map_or(0, |job| job.spec.priority.max(0))) {
            rpc::require(&call.principal, Role::Operator, "")
                .map_err(|error| error.hint("use a priority of 0 or less"))?;
        }
        self.after.iter().flatten().try_for_each(|other| rpc::require(&call.principal, Role::Viewer, other))?;
        if let Some(text) = &self.timeout {
            let ms = rpc::parse_time(text).filter(|ms| (1_000..=TIMEOUT_MS_MAX).contains(ms));
            spec.timeout_ms = Some(ms.ok_or_else(|| must_be("timeout", "a time with its unit, from 1s to 30d", text))?);
        }
        set(&mut spec.retries, self.retries);
        set(&mut spec.count, self.count);
        set(&mut spec.parallel, self.parallel);
        set(&mut spec.priority, self.priority);
        set(&mut spec.after, self.after);
        set(&mut spec.overlap, choice("overlap", self.overlap.as_deref())?.map(Some));
        check(&spec)?;
        crate::rights::require_vm_roles(call, &spec.vm)?;
        crate::rights::authorize_entrance_ports(call, metadata.jobs.get(name).map(|job| &job.spec.vm), &spec.vm)?;
        spec.each.iter().try_for_each(|each| check_topics(call, metadata, name, each))?;
        Ok(spec)
    }

    /// Returns a warning for each setting whose effect may surprise the user.
    pub fn warnings(&self, metadata: &Metadata, name: &str) -> Vec<String> {
        let current = metadata.jobs.get(name).map(|job| &job.spec);
        let has_network = self.each.is_none() && current.is_none_or(|spec| spec.each.is_none());
        let of_network = if has_network {
            self.vm.open_clone_warning(metadata, current.map(|spec| &spec.vm))
        } else {
            self.vm
                .allows_all_egress()
                .then(|| "`--egress all` has no effect: the VMs of `--each` have no network".to_owned())
        };
        let of_schedule = self.schedule.clone().and_then(|cron| {
            let both = Schedule { cron, timezone: String::new(), missed: Missed::Latest }.crontab_meaning()?;
            Some(format!(
                "the job runs when either the day or the weekday matches, but a crontab would require both; for that, write \"{both}\""
            ))
        });
        of_network.into_iter().chain(of_schedule).collect()
    }

    fn schedule(&self, call: &Call<Ports>, current: Option<Schedule>) -> Result<Option<Schedule>, OpError> {
        let new = |cron| Schedule { cron, timezone: "UTC".to_owned(), missed: Missed::Latest };
        let Some(mut schedule) = current.or(self.schedule.clone().map(new)) else {
            refuse_any("needs `schedule`", [("timezone", self.timezone.is_some()), ("missed", self.missed.is_some())])?;
            return Ok(None);
        };
        set(&mut schedule.cron, self.schedule.clone());
        set(&mut schedule.timezone, self.timezone.clone());
        set(&mut schedule.missed, choice("missed", self.missed.as_deref())?);
        let calendar = schedule.parse().map_err(|error| match error {
            ScheduleError::Cron(_) if !(5..=6).contains(&schedule.cron.split_whitespace().count()) => must_be(
                "schedule",
                "five fields in quotes such as \"0 3 * * *\", or a word such as @daily",
                &schedule.cron,
            ),
            ScheduleError::Cron(_) => not_valid("schedule", error).hint(
                "give minute (0-59), hour (0-23), day (1-31), month (1-12) and weekday (0-7), such as \"0 3 * * *\"",
            ),
            ScheduleError::TimeZone => must_be("timezone", "a name such as Europe/Berlin", &schedule.timezone)
                .suggest(&schedule.timezone, Schedule::time_zones().collect::<Vec<_>>()),
        })?;
        calendar.after(call.clock.now().wall).ok_or_else(|| not_valid("schedule", "that date never comes"))?;
        Ok(Some(schedule))
    }

    fn each(&self, current: Option<Each>) -> Result<Option<Each>, OpError> {
        let new = |topic| Each { topic, output: None, dead_letters: None, batch: 1, json: false };
        let Some(mut each) = current.or(self.each.clone().map(new)) else {
            refuse_any(
                "needs `each`",
                [
                    ("output_topic", self.output_topic.is_some()),
                    ("dead_letters", self.dead_letters.is_some()),
                    ("batch", self.batch.is_some()),
                    ("format", self.format.is_some()),
                ],
            )?;
            return Ok(None);
        };
        set(&mut each.topic, self.each.clone());
        set(&mut each.output, self.output_topic.clone().map(Some));
        set(&mut each.dead_letters, self.dead_letters.clone().map(Some));
        set(&mut each.batch, self.batch);
        set(&mut each.json, self.format.as_ref().map(|format| format == "json"));
        Ok(Some(each))
    }
}

pub(super) fn defaults(vm: compute::VmSpec, each: Option<Each>) -> JobSpec {
    match each {
        Some(_) => JobSpec { retries: EACH_RETRIES, parallel: EACH_PARALLEL, each, ..JobSpec::new(vm) },
        None => JobSpec::new(vm),
    }
}

fn choice<T: std::str::FromStr>(field: &str, text: Option<&str>) -> Result<Option<T>, OpError> {
    text.map(|text| text.parse().map_err(|_| must_be(field, "one of the listed values", text))).transpose()
}

/// Refuses the first of the fields that is set.
fn refuse_any<const N: usize>(problem: &str, fields: [(&str, bool); N]) -> Result<(), OpError> {
    fields.iter().find(|(_, is_set)| *is_set).map_or(Ok(()), |(field, _)| Err(OpError::field(*field, problem)))
}

fn check(spec: &JobSpec) -> Result<(), OpError> {
    let options = spec.vm.options.as_deref().expect("settings always give options");
    if !names_a_program(options) {
        return Err(
            OpError::field("command", "is required, unless a container image has one").hint("give it after `--`")
        );
    }
    refuse_any(
        "is not possible for a job: use `retries`",
        [("restart", options.policy.restart != Restart::default())],
    )?;
    refuse_any("is not possible for a job: keep its data in a volume", [("keep_root", options.disks.keep_root)])?;
    if spec.schedule.as_ref().is_some_and(|schedule| schedule.missed == Missed::All) {
        refuse_any(
            "must be queue or allow to make up for all missed ticks",
            [("overlap", matches!(spec.overlap(), Overlap::Skip | Overlap::Replace))],
        )?;
    }
    if spec.each.is_some() {
        refuse_any(
            "cannot be combined with `each`",
            [
                ("schedule", spec.schedule.is_some()),
                ("count", spec.count != 1),
                ("after", !spec.after.is_empty()),
                ("overlap", spec.overlap.is_some()),
            ],
        )?;
        refuse_any(
            "is not possible with `each`, whose VMs have no network",
            [
                ("publish", !options.network.publish.is_empty()),
                ("egress", options.network.egress.iter().any(|rules| !rules.is_empty())),
                ("role", options.roles.is_some()),
            ],
        )?;
        refuse_any("must be `:ro` with `each`", [("volume", spec.vm.writable_volume().is_some())])?;
    }
    Ok(())
}

fn check_topics(call: &Call<Ports>, metadata: &Metadata, name: &str, each: &Each) -> Result<(), OpError> {
    authorize_topics(call, name, each)?;
    if let Some(topic) =
        [&each.topic].into_iter().chain(&each.output).find(|topic| !metadata.topics.contains_key(*topic))
    {
        return Err(OpError::not_found(format!("there is no topic {topic:?}"))
            .hint(format!("create it with `muster topic create {topic}`")));
    }
    let dead_letters = each.dead_letter_topic(name);
    for (field, topic) in
        each.output.iter().map(|topic| ("output_topic", topic)).chain([("dead_letters", &dead_letters)])
    {
        stream::topic::check_name(topic)
            .and_then(|()| metadata.check_collision(topic))
            .map_err(|error| not_valid(field, error))?;
        metadata
            .check_writable(topic)
            .and(metadata.check_unlinked(topic))
            .and_then(|()| metadata::free_topic_name(topic))
            .map_err(|error| not_valid(field, error))?;
        refuse_any("must not be the topic that the job reads", [(field, *topic == each.topic)])?;
    }
    let is_compacted =
        metadata.topics.get(&dead_letters).is_some_and(|it| stream::topic::Compaction::of(&it.config).is_some());
    refuse_any("must not be a compacted topic", [("dead_letters", is_compacted)])
}

pub(super) fn unset(spec: &mut JobSpec, setting: &str) -> Result<(), OpError> {
    let default = defaults(spec.vm.clone(), spec.each.clone());
    match (setting.replace('_', "-").as_str(), &mut spec.schedule, &mut spec.each) {
        ("retries", ..) => spec.retries = default.retries,
        ("timeout", ..) => spec.timeout_ms = None,
        ("count", ..) => spec.count = default.count,
        ("parallel", ..) => spec.parallel = default.parallel,
        ("priority", ..) => spec.priority = default.priority,
        ("after", ..) => spec.after.clear(),
        ("overlap", ..) => spec.overlap = None,
        ("schedule", schedule, _) => *schedule = None,
        ("timezone", Some(schedule), _) => "UTC".clone_into(&mut schedule.timezone),
        ("missed", Some(schedule), _) => schedule.missed = Missed::Latest,
        ("each", _, each) => *each = None,
        ("output" | "output-topic", _, Some(each)) => each.output = None,
        ("dead-letters", _, Some(each)) => each.dead_letters = None,
        ("batch", _, Some(each)) => each.batch = 1,
        ("format", _, Some(each)) => each.json = false,
        ("timezone" | "missed" | "output" | "output-topic" | "dead-letters" | "batch" | "format", ..) => {}
        _ => return crate::vm::update::unset(&mut spec.vm, setting),
    }
    Ok(())
}
