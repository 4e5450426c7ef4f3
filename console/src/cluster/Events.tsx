import { toJson } from "../api";
import { events } from "../api/connection";
import { Age, Badge, Card, type Column, Filter, Link, Page, Table, type Tone, useFilter } from "../components";
import { href } from "../router";
import { useStore } from "../store";
import type { ClusterEvent } from "../worker/messages";

const RECENT = 6;
const VIEWS: Record<string, string> = {
  node: "nodes",
  topic: "topics",
  app: "apps",
  vm: "vms",
  volume: "volumes",
  beam: "erlang",
};
const ROUTINE = /^(event|time_ms|meta_index|sequence|endpoint|epoch|incarnation|vm_id|phase|node)$/;

function tone(event: string): Tone {
  if (/failed|lost|damaged|unhealthy|split_brain|\.partition|raised|firing/.test(event)) return "bad";
  return /running|healthy|healed|joined|active|cleared|resolved|deployed/.test(event) ? "good" : "neutral";
}

function subject({ event, subject }: ClusterEvent) {
  const view = VIEWS[event.split(".")[0] ?? ""];
  return view && !/\.(deleted|left|detached)$/.test(event) ? <Link to={[view, subject]} /> : subject;
}

function details(event: ClusterEvent): string {
  const fields = Object.entries(event).filter(
    ([name, value]) => !ROUTINE.test(name) && value != null && value !== "" && value !== event.subject,
  );
  const text = (value: unknown) => (typeof value === "string" ? value : toJson(value));
  return text(event.summary || event.reason || fields.map(([name, value]) => `${name}: ${text(value)}`).join(", "));
}

const COLUMNS: Column<ClusterEvent>[] = [
  { title: "Event", width: 170, cell: ({ event }) => <Badge tone={tone(event)}>{event}</Badge> },
  { title: "Object", width: 100, cell: subject },
  { title: "When", width: 104, grow: 0.5, cell: (event) => <Age at={event.time_ms} /> },
  { title: "Details", width: 260, grow: 4, cell: details },
];

export function RecentEvents() {
  return (
    <Card title="Recent events" actions={<a href={href(["events"])}>All events</a>}>
      <Table label="Recent events" rows={useStore(events).slice(0, RECENT)} columns={COLUMNS.slice(0, 3)} />
    </Card>
  );
}

export function Events() {
  const rows = useFilter(useStore(events), (event) => `${event.event} ${event.subject} ${details(event)}`);
  return (
    <Page title="Events" actions={<Filter label="Filter events" />}>
      <Table label="Events" rows={rows} columns={COLUMNS} rowKey={(event) => event.sequence} />
      <p class="muted">
        These are the latest events. Older ones are in the topic <Link to={["topics", "muster.events"]} />.
      </p>
    </Page>
  );
}
