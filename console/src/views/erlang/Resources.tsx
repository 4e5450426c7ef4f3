// The ETS tables and the ports of an Erlang cluster. A row opens its owner.

import { type Input, type Output, useLive } from "../../api";
import { type Column, Loaded, Table } from "../../components";
import { bytes } from "../../format";
import { setQuery, useQuery } from "../../router";
import { Missing, numberColumn, Select, textColumn } from "../shared";
import { EVERY_MS, TOP } from "./Processes";

const TABLES: Column<Output<"beam.ets">["tables"][number]>[] = [
  textColumn("Table", (it) => it.name, { grow: 2 }),
  textColumn("Node", (it) => it.node),
  textColumn("Owner", (it) => it.owner_name, { grow: 2 }),
  textColumn("Type", (it) => it.kind),
  numberColumn("Objects", (it) => it.objects),
  numberColumn("Memory", (it) => it.memory_bytes, bytes),
];
const PORTS: Column<Output<"beam.ports">["ports"][number]>[] = [
  textColumn("Driver", (it) => it.driver),
  textColumn("Node", (it) => it.node),
  textColumn("Owner", (it) => it.owner_name, { grow: 2 }),
  textColumn("Local", (it) => it.local, { width: 150 }),
  textColumn("Remote", (it) => it.remote, { width: 150 }),
  numberColumn("Input", (it) => it.input_bytes, bytes),
  numberColumn("Output", (it) => it.output_bytes, bytes),
  numberColumn("Queue", (it) => it.queue_bytes, bytes),
];
const RANKS = [
  ["output", "Most output"],
  ["input", "Most input"],
  ["queue", "Longest queue"],
];

const open = ({ node, owner }: { node: string; owner: string }) => setQuery({ process: `${node}/${owner}` });

export function Tables({ cluster }: { cluster: string }) {
  return (
    <Loaded live={useLive("beam.ets", { cluster, limit: TOP }, EVERY_MS)}>
      {(it) => (
        <>
          <Missing reasons={it.silent} />
          <Table label="ETS tables" rows={it.tables} columns={TABLES} onOpen={open} />
        </>
      )}
    </Loaded>
  );
}

export function Ports({ cluster }: { cluster: string }) {
  const by = useQuery("by", "output")[0] as Input<"beam.ports">["by"];
  return (
    <>
      <div class="toolbar">
        <Select label="Ranking" name="by" options={RANKS} />
      </div>
      <Loaded live={useLive("beam.ports", { cluster, by, limit: TOP }, EVERY_MS)}>
        {(it) => (
          <>
            <Missing reasons={it.silent} />
            <Table label="Ports" rows={it.ports} columns={PORTS} onOpen={open} />
          </>
        )}
      </Loaded>
    </>
  );
}
