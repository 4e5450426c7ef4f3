// The use of one node: in total, by its VMs, and of its disk.

import type { Output } from "../api";
import { Card, type Column, Link, Stat, Table } from "../components";
import { bytes, duration, label, plural } from "../format";
import { Meter, numberColumn, percent, State, textColumn } from "../views/shared";

type Inspected = Output<"node.inspect">;
type Item = Inspected["disk"][number];

const VMS: Column<Inspected["vms"][number]>[] = [
  textColumn("VM", (it) => it.name, { cell: (it) => <Link to={["vms", it.name]} />, width: 100 }),
  textColumn("State", (it) => it.state, { cell: (it) => <State value={it.state} />, width: 100 }),
  numberColumn("CPU", (it) => it.cpu_percent, percent, 70),
  numberColumn("Memory", (it) => it.memory_used_bytes, bytes),
  numberColumn("Disk", (it) => it.disk_used_bytes, bytes),
];

function itemName({ kind, name }: Item) {
  if (kind === "journal") return "The journal's reserve";
  if (kind === "other") return "Other files on the host";
  return kind === "image" ? name : <Link to={[`${kind}s`, name]} />;
}

export function NodeUse({ node: { usage, cores, vms, disk } }: { node: Inspected }) {
  const items: Column<Item>[] = [
    { title: "Name", cell: itemName, width: 180, grow: 3 },
    textColumn("Kind", (it) => (it.name ? label(it.kind) : ""), { width: 80 }),
    {
      ...numberColumn("Size", (it: Item) => it.bytes, bytes, 180),
      cell: (it) => (
        <Meter value={it.bytes} max={usage?.disk_used_bytes ?? 0}>
          {bytes(it.bytes)}
        </Meter>
      ),
    },
  ];
  return (
    <>
      {usage && (
        <div class="stats">
          <Stat label="CPU" value={percent(usage.cpu_percent)}>
            of {plural(cores, "core")}
          </Stat>
          <Stat label="Memory" value={bytes(usage.memory_used_bytes)}>
            of {bytes(usage.memory_total_bytes)}; VMs use {bytes(usage.vms_memory_bytes)}
          </Stat>
          <Stat label="Disk" value={percent(usage.disk_percent)}>
            {bytes(usage.disk_free_bytes)} free
            {usage.disk_full_in_ms != null && `; full in about ${duration(usage.disk_full_in_ms)}`}
          </Stat>
        </div>
      )}
      <div class="columns short-tables">
        <Card title="On disk">
          <Table label="On disk" rows={disk} columns={items} empty="The node does not tell" />
        </Card>
        <Card title="Virtual machines">
          <Table label="Virtual machines" rows={vms} columns={VMS} empty="No VMs" />
        </Card>
      </div>
    </>
  );
}
