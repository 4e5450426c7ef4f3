import { useState } from "preact/hooks";
import { type Output, useLive } from "../../api";
import { Badge, type Column, Filter, Link, Loaded, OperationButton, Page, Table, useFilter } from "../../components";
import { bytes, count, duration, plural } from "../../format";
import { href, navigate } from "../../router";
import { NoRows, numberColumn, textColumn } from "../shared";

import { readable } from "./Settings";

type Topic = Output<"topic.list">["topics"][number];

const HIDDEN_KEY = "hide-system-topics";

function replicas({ voters_min: voters, replication_factor: wanted, replicas_down: down }: Topic) {
  if (down) return <Badge tone="bad">{`${down} down`}</Badge>;
  return voters < (wanted ?? 0) ? <Badge tone="warn">{`${voters} of ${wanted}`}</Badge> : voters;
}

const COLUMNS: Column<Topic>[] = [
  textColumn("Name", (it) => it.name, {
    cell: (it) => (
      <>
        <Link to={["topics", it.name]} /> {it.system && <Badge>System</Badge>}
      </>
    ),
    width: 240,
    grow: 4,
  }),
  numberColumn("Partitions", (it) => it.partitions),
  { ...numberColumn("Replicas", (it: Topic) => it.voters_min), cell: replicas },
  {
    ...numberColumn("Records", (it: Topic) => it.records_kept, count, 130),
    cell: (it) => `${it.compacted && it.records_kept ? "≤ " : ""}${count(it.records_kept)}`,
  },
  numberColumn("Size", (it) => it.size_bytes, bytes),
  textColumn("Cleanup", (it) => it.config["cleanup.policy"] ?? "delete"),
  { title: "Retention", cell: (it) => readable("retention.ms", it.config["retention.ms"]) || "default" },
  numberColumn("Age", (it) => it.age_ms, duration),
];

export function Topics() {
  const live = useLive("topic.list", { stale: true });
  const [hidden, setHidden] = useState(!!localStorage.getItem(HIDDEN_KEY));
  const topics = useFilter(live.data?.topics, (it) => it.name).filter((it) => !(hidden && it.system));
  const toggle = () => {
    localStorage.setItem(HIDDEN_KEY, hidden ? "" : "yes");
    setHidden(!hidden);
  };
  const create = (
    <OperationButton class="primary" operation="topic.create" onDone={(it) => navigate(href(["topics", it.name]))}>
      Create topic
    </OperationButton>
  );
  const empty = <NoRows what="topics" hint="A topic is a replicated log that any Kafka client can read and write." />;
  return (
    <Page title="Topics" actions={create}>
      <div class="toolbar">
        <Filter label="Filter topics" />
        <label>
          <input type="checkbox" checked={hidden} onChange={toggle} /> Hide muster's own topics
        </label>
        {live.data && <span class="muted">{plural(topics.length, "topic")}</span>}
      </div>
      <Loaded live={live}>
        {() => <Table label="Topics" rows={topics} columns={COLUMNS} rowKey={(it) => it.name} empty={empty} />}
      </Loaded>
    </Page>
  );
}
