//! The tracker's events under the names and fields of `muster.events`.

use base::ClusterVersion;
use beam::Event;
use metadata::BeamEvent;
use metadata::limits::SAMPLE_PROCESS_EVENTS_MAX;

/// Names come from the Erlang nodes, and all events of a sample must fit into one command.
const TEXT_COLUMNS_MAX: usize = 512;

/// Keeps all events about nodes, but only the first ones about applications and processes: a crash loop must not flood the topic.
pub(super) fn to_publish(events: Vec<Event>, version: ClusterVersion) -> Vec<BeamEvent> {
    let is_known = |event: &Event| {
        let is_new = matches!(
            event,
            Event::ApplicationStopped { .. } | Event::ApplicationStarted { .. } | Event::ProcessLost { .. }
        );
        !is_new || version >= ClusterVersion::V4
    };
    let events = events.into_iter().filter(is_known).map(convert);
    let (mut kept, mut within_nodes): (Vec<_>, Vec<_>) =
        events.partition(|it| it.pid.is_none() && it.application.is_none());
    within_nodes.sort_by_key(|event| event.application.is_none());
    kept.extend(within_nodes.into_iter().take(SAMPLE_PROCESS_EVENTS_MAX));
    kept
}

fn convert(event: Event) -> BeamEvent {
    let short = |text: String| rpc::human::shorten(&text, TEXT_COLUMNS_MAX);
    let reason = short(event.to_string());
    let new =
        |name: &str, erlang_node| BeamEvent { name: name.to_owned(), reason, erlang_node, ..BeamEvent::default() };
    match event {
        Event::NodeFound { node } => new("beam.node_found", Some(node)),
        Event::NodeLost { node, .. } => new("beam.node_lost", Some(node)),
        Event::NodeRestarted { node } => new("beam.node_restarted", Some(node)),
        Event::Partition { .. } => new("beam.partition", None),
        Event::SplitBrain { groups, .. } => BeamEvent { groups: Some(groups), ..new("beam.split_brain", None) },
        Event::Healed { .. } => new("beam.healed", None),
        Event::ProcessRestarted { node, name, old_pid, new_pid } => {
            let [process, old_pid, pid] = [name, old_pid, new_pid].map(short).map(Some);
            BeamEvent { process, old_pid, pid, ..new("beam.process_restarted", Some(node)) }
        }
        Event::ProcessLost { node, name, pid } => {
            BeamEvent { process: Some(short(name)), pid: Some(short(pid)), ..new("beam.process_lost", Some(node)) }
        }
        Event::ApplicationStopped { node, application } => {
            BeamEvent { application: Some(short(application)), ..new("beam.application_stopped", Some(node)) }
        }
        Event::ApplicationStarted { node, application } => {
            BeamEvent { application: Some(short(application)), ..new("beam.application_started", Some(node)) }
        }
        Event::QueueGrowing { node, pid, name, length } => BeamEvent {
            process: name.map(short),
            pid: Some(short(pid)),
            queue: Some(length),
            ..new("beam.queue_growing", Some(node))
        },
    }
}
