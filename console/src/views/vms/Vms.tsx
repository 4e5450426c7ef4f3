import { type Output, useLive } from "../../api";
import { type Column, Filter, Link, Loaded, OperationButton, Page, Table, useFilter } from "../../components";
import { count, duration, mebibytes, plural } from "../../format";
import { href, navigate } from "../../router";
import { actionColumn, NoRows, numberColumn, State, textColumn } from "../shared";

export type Listed = Output<"vm.list">["vms"][number];

export const hasGuest = (vm: Listed) => ["Booting", "Running", "Stopping"].includes(vm.phase);

export function PowerButton({ name, phase, desired, state }: Listed) {
  if (desired === "deleted") return null;
  if (state === "Suspended") {
    return (
      <OperationButton operation="vm.resume" input={{ name }}>
        Resume
      </OperationButton>
    );
  }
  const off = desired === "stopped" || phase === "Stopped" || phase === "Failed";
  return (
    <OperationButton operation={off ? "vm.start" : "vm.stop"} input={{ name }}>
      {off ? "Start" : "Stop"}
    </OperationButton>
  );
}

const state = (vm: Listed) => (vm.health === "unhealthy" ? vm.health : vm.state);

const COLUMNS: Column<Listed>[] = [
  textColumn("Name", (it) => it.name, { cell: (it) => <Link to={["vms", it.name]} />, width: 150, grow: 2 }),
  textColumn("State", state, { cell: (it) => <State value={state(it)} />, width: 110, grow: 0 }),
  textColumn("Node", (it) => it.node, { width: 90 }),
  textColumn("Image", (it) => it.image, { width: 100 }),
  numberColumn("CPUs", (it) => it.cpus, count, 64),
  numberColumn("Memory", (it) => it.memory_mib, mebibytes),
  numberColumn("In state for", (it) => it.unreachable_ms ?? it.phase_ms, duration),
  textColumn("Reason", (it) => it.reason, { grow: 3 }),
];

export function Vms() {
  const live = useLive("vm.list", { stale: true });
  const vms = useFilter(live.data?.vms, (it) => [it.name, state(it), it.node, it.image].join(" "));
  const columns = [...COLUMNS, ...actionColumn("vm.stop", 90, (it: Listed) => <PowerButton {...it} />)];
  const create = (
    <OperationButton class="primary" operation="vm.create" onDone={(it) => navigate(href(["vms", it.name]))}>
      Create VM
    </OperationButton>
  );
  const empty = (
    <NoRows
      what="virtual machines"
      hint="A name is all that a new VM needs. It boots a minimal Linux, or a container image."
    />
  );
  return (
    <Page title="Virtual machines" actions={create}>
      <div class="toolbar">
        <Filter label="Filter by name, state or node" />
        {vms.length > 0 && (
          <span class="muted">
            {plural(vms.length, "VM")} · {count(vms.filter((it) => it.state === "Running").length)} running
          </span>
        )}
      </div>
      <Loaded live={live}>
        {() => <Table label="Virtual machines" rows={vms} columns={columns} rowKey={(it) => it.id} empty={empty} />}
      </Loaded>
    </Page>
  );
}
