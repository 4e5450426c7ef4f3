//! Puts apps to sleep, wakes them and scales them. The leader measures their load, and [`Autoscaler`] decides.

mod backlog;
pub(crate) mod clients;
pub(crate) mod survey;

use std::collections::BTreeMap;

use base::Millis;
use compute::app::AppRecord;
use compute::app::scaling::{Autoscaler, Load};
use engine::{Request, Target};
use futures::future::{join, join_all};
use metadata::{AppChange, Command, Metadata};

use self::backlog::Backlog;
use self::survey::Survey;
use crate::runners::while_leading;
use crate::{Context, Services};

const MEASURE_EVERY: Millis = Millis(2_000);
/// One app's topics hold up the decisions for all apps at most this long.
const BACKLOG_WITHIN: Millis = Millis(10_000);
/// After so many rounds the usual session of its last consumer has ended, so the group has other members.
const REFUSALS_MAX: u32 = 30;
const COMMIT_WITHIN: Millis = Millis(2_000);

/// The leader's memory of an app.
#[derive(Default)]
struct Watched {
    scaler: Autoscaler,
    progress: i64,
    /// How often its group has refused offsets during this sleep.
    refusals: u32,
}

pub(crate) async fn run(services: Services) {
    while_leading(&services.context, || watch(&services)).await;
}

async fn watch(services: &Services) {
    let context = &services.context;
    let mut survey = Survey::default();
    let mut watched = BTreeMap::new();
    loop {
        let next_round = context.deadline(MEASURE_EVERY);
        watched = round(services, &mut survey, watched).await;
        context.clock.sleep_until(next_round).await;
    }
}

/// `earlier` and the result go by the id and the target revision of each app.
async fn round(
    services: &Services,
    survey: &mut Survey,
    mut earlier: BTreeMap<(u64, u64), Watched>,
) -> BTreeMap<(u64, u64), Watched> {
    let context = &services.context;
    // The state is read first, so a decision is refused if the app was woken or changed during the measurements.
    let metadata = context.metadata();
    let apps: Vec<_> = metadata.apps.values().filter(|app| app.is_elastic()).collect();
    let is_overdue = |app: &AppRecord| earlier.get(&(app.id, app.target)).is_some_and(|it| it.refusals >= REFUSALS_MAX);
    let backlogs: Vec<_> = apps.iter().map(|app| attend_to_records(context, &metadata, app, is_overdue(app))).collect();
    let (backlogs, ()) = join(join_all(backlogs), survey.refresh(services, &metadata)).await;
    let now = context.now().mono;
    let mut watched = BTreeMap::new();
    let mut decisions = Vec::new();
    for (app, backlog) in apps.into_iter().zip(backlogs) {
        let Watched { mut scaler, progress, refusals } = earlier.remove(&(app.id, app.target)).unwrap_or_default();
        if app.is_asleep() {
            watched.insert(
                (app.id, app.target),
                Watched { refusals: refusals + u32::from(backlog.is_refused), ..Watched::default() },
            );
            continue;
        }
        let traffic = survey.load(&metadata, app, now);
        let load = Load {
            lag: backlog.lag(),
            consumers_max: backlog.consumers_max(),
            was_used: traffic.was_used || backlog.lacks_group || backlog.progress() != progress,
            is_partial: traffic.is_partial || backlog.is_partial,
            ..traffic
        };
        if let Some(scaled) = scaler.decide(app, load, now) {
            decisions.push(commit(context, app, AppChange::Autoscale { version: app.version, scaled }));
        }
        watched.insert((app.id, app.target), Watched { scaler, progress: backlog.progress(), refusals: 0 });
    }
    join_all(decisions).await;
    watched
}

/// Measures the app's backlog, and wakes the app if it has one.
async fn attend_to_records<'a>(
    context: &Context,
    metadata: &'a Metadata,
    app: &'a AppRecord,
    is_overdue: bool,
) -> Backlog<'a> {
    let Some((group, topics)) = app.spec().scaling.as_ref().and_then(|it| Some((it.group.as_ref()?, &it.topics)))
    else {
        return Backlog::default();
    };
    let measured = context.timeout(BACKLOG_WITHIN, Backlog::measure(context, metadata, group, topics)).await;
    let mut backlog = measured.unwrap_or_else(Backlog::unknown);
    if app.is_asleep() && backlog.is_lost(metadata, context.now().wall) {
        commit(context, app, AppChange::Wake(format!("its group {group} may have been lost"))).await;
    } else if app.is_asleep() {
        let is_place_kept = backlog.keep_place(context, !app.replicas.is_empty()).await.is_ok();
        if let Some(topic) =
            backlog.topic_with_records().filter(|_| is_place_kept || is_overdue || backlog.has_its_place())
        {
            commit(context, app, AppChange::Wake(format!("a record in topic {topic} woke it"))).await;
        }
    }
    backlog
}

/// The next round repeats what fails. A former leader's decisions are not forwarded.
async fn commit(context: &Context, app: &AppRecord, change: AppChange) {
    let command = Command::ChangeApp { name: app.name.clone(), change };
    if let Err(failure) = context.request(COMMIT_WITHIN, Target::Here, Request::Command(command)).await {
        tracing::debug!(app = app.name, reason = failure.message, "cannot scale an app");
    }
}
