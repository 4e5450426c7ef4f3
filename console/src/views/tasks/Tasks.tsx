// What runs inside the nodes: `muster top` and `muster tree`.

import { useRef, useState } from "preact/hooks";
import { call, type Input, type Output, useLive, useLoad } from "../../api";
import { isLarge, usePreview } from "../../cluster/size";
import { type Column, Dialog, Facts, Loaded, Page, Table, Tabs } from "../../components";
import { bytes, count, duration, plural } from "../../format";
import { route } from "../../router";
import { useStore } from "../../store";
import { Missing, numberColumn, QueryForm, Select, State, TreeLabel, textColumn } from "../shared";

type Top = Output<"process.top">;
type Task = Top["processes"][number];
type Props = { onOpen: (task?: Task | null) => void };

const TASKS_MAX = 1000;
/** Each node sends as many tasks as are to be shown in all. */
const TASKS_OF_MANY_NODES_MAX = 25;
/** The first measurement is short, so that the view opens at once. */
const FIRST_WINDOW_MS = 100;
const KINDS = [
  ["", "All kinds"],
  ["thread", "Threads"],
  ["task", "Tasks"],
  ["replica", "Replicas"],
  ["vm", "VMs"],
  ["peer", "Peers"],
  ["connection", "Connections"],
];
const RANKS = ["load", "CPU", "memory", "traffic", "queue", "restarts", "name"].map((it) => [
  it.toLowerCase(),
  `By ${it}`,
]);
const FIELDS = { name: "Name contains", node: "Node" };

const percent = (value: number) => `${value.toFixed(1)}%`;
const perSecond = (value: number) => `${bytes(value)}/s`;

const LOAD: Column<Task | Top["nodes"][number]>[] = [
  numberColumn("CPU", (it) => it.cpu_percent, percent, 76),
  numberColumn("Memory", (it) => it.memory_bytes, bytes),
  numberColumn("In", (it) => it.bytes_in_per_second, perSecond),
  numberColumn("Out", (it) => it.bytes_out_per_second, perSecond),
  numberColumn("Queue", (it) => it.queue, count, 72),
  numberColumn("Restarts", (it) => it.restarts, count, 90),
];
const NODES: Column<Top["nodes"][number]>[] = [
  textColumn("Node", (it) => it.node),
  numberColumn("Up for", (it) => it.uptime_ms, duration),
  numberColumn("Replicas", (it) => it.replicas),
  numberColumn("Connections", (it) => it.connections),
  ...LOAD,
];
const TASKS: Column<Task>[] = [
  textColumn("Name", (it) => it.name, { width: 160, grow: 4 }),
  textColumn("Node", (it) => it.node, { width: 80 }),
  textColumn("Kind", (it) => it.kind, { width: 96 }),
  textColumn("State", (it) => it.state, { cell: (it) => <State value={it.state} />, width: 110 }),
  ...LOAD,
];
const TREE: Column<Output<"process.tree">["entries"][number]>[] = [
  { title: "Name", cell: (it) => <TreeLabel depth={it.depth} branch={!it.process} text={it.label} />, width: 280 },
  { title: "State", cell: (it) => <State value={it.process?.state} />, grow: 0 },
  { title: "Restarts", cell: (it) => it.process?.restarts, width: 80, grow: 0, right: true },
  { title: "Details", cell: (it) => it.process?.cause ?? it.process?.detail, width: 240 },
];

function useFilters(...names: string[]) {
  return Object.fromEntries([...useStore(route).query].filter(([name]) => names.includes(name)));
}

function useTop(input: Input<"process.top">) {
  const windowMs = useRef(FIRST_WINDOW_MS);
  const load = async (signal: AbortSignal) => {
    const options = { signal, deadlineMs: 8000 };
    const asksMany = !input.node && isLarge((await call("node.addresses", {}, options)).apis);
    const limit = asksMany ? TASKS_OF_MANY_NODES_MAX : TASKS_MAX;
    const top = await call("process.top", { ...input, limit, window_ms: windowMs.current }, options);
    windowMs.current = 1000;
    return top;
  };
  return useLoad(load, [input]);
}

function Busiest({ onOpen }: Props) {
  const input: Input<"process.top"> = { by: "load", ...useFilters("name", "node", "kind", "by") };
  const top = useTop(input);
  const members = usePreview(input.node ? null : top);
  const node = members?.names?.[Math.max(members.apis.indexOf(location.host), 0)];
  const preview = useLive("process.top", node ? { ...input, node, window_ms: FIRST_WINDOW_MS } : null);
  return (
    <>
      <QueryForm fields={FIELDS}>
        <Select label="Kind" name="kind" options={KINDS} />
        <Select label="Ranking" name="by" options={RANKS} />
      </QueryForm>
      {preview.data && (
        <p class="notice" role="status">
          Showing only {node} until the other nodes have answered…
        </p>
      )}
      <Loaded live={preview.data ? preview : top}>
        {({ nodes, processes, total, silent }) => (
          <>
            <Missing reasons={silent} />
            <Table label="Nodes" rows={nodes} columns={NODES} empty="No node answers" />
            <Table label="Tasks" rows={processes} columns={TASKS} empty="No tasks match" onOpen={onOpen} />
            {total > processes.length && (
              <small>
                The first {count(processes.length)} of {count(total)}
              </small>
            )}
          </>
        )}
      </Loaded>
    </>
  );
}

function Tree({ onOpen }: Props) {
  return (
    <>
      <QueryForm fields={FIELDS}>
        <Select label="Kind" name="kind" options={KINDS} />
      </QueryForm>
      <Loaded live={useLive("process.tree", useFilters("name", "node", "kind"))}>
        {({ entries, omitted, silent }) => (
          <>
            <Missing reasons={silent} />
            <Table
              label="Tree"
              rows={entries}
              columns={TREE}
              empty="No tasks match"
              onOpen={(it) => onOpen(it.process)}
            />
            {omitted > 0 && <small>{plural(omitted, "more row")}: narrow the search to see them</small>}
          </>
        )}
      </Loaded>
    </>
  );
}

export function Tasks() {
  const [task, setTask] = useState<Task | null>();
  return (
    <Page title="Tasks">
      <Tabs tabs={{ Load: <Busiest onOpen={setTask} />, Tree: <Tree onOpen={setTask} /> }} />
      {task && (
        <Dialog title={task.name} onClose={() => setTask(null)}>
          <Facts
            facts={{
              Node: task.node,
              Kind: task.kind,
              State: <State value={task.state} />,
              Age: task.age_ms != null && duration(task.age_ms),
              Details: task.detail,
              Restarts: task.restarts,
              "Last cause": task.cause,
            }}
          />
        </Dialog>
      )}
    </Page>
  );
}
