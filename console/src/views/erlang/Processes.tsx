// The processes of an Erlang cluster: ranked, or by supervisor.

import { type Input, type Output, useLive } from "../../api";
import { type Column, Filter, Loaded, Table, Text, useFilter } from "../../components";
import { bytes, count } from "../../format";
import { setQuery, useQuery } from "../../router";
import { Missing, numberColumn, QueryForm, Select, TreeLabel, textColumn } from "../shared";

/** Each load visits every process of every node. */
export const EVERY_MS = 10_000;
export const TOP = 200;
const RANKS = [
  ["memory", "Most memory"],
  ["binaries", "Most binaries"],
  ["reductions", "Most reductions"],
  ["queue", "Longest queue"],
];

const RANKED: Column<Output<"beam.top">["processes"][number]>[] = [
  textColumn("Process", (it) => it.name ?? it.label ?? it.initial_call, { width: 180, grow: 2 }),
  textColumn("Node", (it) => it.node),
  textColumn("Pid", (it) => it.pid, { grow: 0 }),
  textColumn("Current function", (it) => it.current_function, { width: 180, grow: 2 }),
  numberColumn("Memory", (it) => it.memory_bytes, bytes),
  numberColumn("Binaries", (it) => it.binary_bytes, bytes),
  numberColumn("Reductions", (it) => it.reductions, count, 130),
  numberColumn("Queue", (it) => it.queue),
];
const TREE: Column<Output<"beam.tree">["entries"][number]>[] = [
  {
    title: "Process",
    cell: (it) => (
      <TreeLabel depth={it.depth} branch={it.supervisor} text={it.name ?? it.id ?? it.label ?? it.pid ?? ""} />
    ),
    width: 300,
    grow: 3,
  },
  { title: "Node", cell: (it) => it.node },
  { title: "Pid", cell: (it) => it.pid },
  { title: "Application", cell: (it) => it.application },
  { title: "Restarts", cell: (it) => it.restarts?.count, width: 90, grow: 0, right: true },
  { title: "Note", cell: (it) => it.note },
];

const open = ({ node, pid }: { node: string; pid?: string | null }) => pid && setQuery({ process: `${node}/${pid}` });

export function Processes({ cluster }: { cluster: string }) {
  const by = useQuery("by", "memory")[0] as Input<"beam.top">["by"];
  const name = useQuery("name")[0] || undefined;
  const app = useQuery("app")[0] || undefined;
  const initial_call = useQuery("initial_call")[0] || undefined;
  const live = useLive("beam.top", { cluster, by, name, app, initial_call, limit: TOP }, EVERY_MS);
  const rows = useFilter(live.data?.processes, (it) => [it.name, it.label, it.initial_call, it.node, it.pid].join(" "));
  return (
    <>
      <QueryForm fields={{ name: "Name or label", app: "Application", initial_call: "Initial call" }} />
      <div class="toolbar">
        <Filter label="Filter these processes" />
        <Select label="Ranking" name="by" options={RANKS} />
        {live.data?.processes.length === TOP && (
          <span class="muted">
            The top {TOP} of {count(live.data.total)}
          </span>
        )}
      </div>
      <Missing reasons={live.data?.silent ?? []} />
      <Loaded live={live}>
        {() => (
          <Table
            label="Processes"
            rows={rows}
            columns={RANKED}
            rowKey={(it) => it.node + it.pid}
            empty="No processes match"
            onOpen={open}
          />
        )}
      </Loaded>
    </>
  );
}

export function Supervisors({ cluster }: { cluster: string }) {
  const input = { cluster, app: useQuery("app")[0] || undefined, node: useQuery("node")[0] || undefined };
  return (
    <>
      <QueryForm fields={{ app: "Application", node: "Node" }} />
      <Loaded live={useLive("beam.tree", input, EVERY_MS)}>
        {({ entries, silent, truncated }) => (
          <>
            <Missing reasons={silent} />
            <Table label="Supervision trees" rows={entries} columns={TREE} empty="No supervisors" onOpen={open} />
            {truncated.length > 0 && (
              <small>
                <Text value={`Cut short on ${truncated.join(", ")}: name an application to see more`} />
              </small>
            )}
          </>
        )}
      </Loaded>
    </>
  );
}
