import { type Output, useLive } from "../api";
import { texts } from "../api/http";
import {
  Badge,
  Card,
  type Column,
  Facts,
  Filter,
  Link,
  Loaded,
  OperationButton,
  Page,
  Prose,
  Table,
  useFilter,
} from "../components";
import { bytes, count, mebibytes, plural } from "../format";
import { Meter } from "../views/shared";
import { Load } from "./Load";
import { NodeUse } from "./NodeUse";
import { Peers } from "./Peers";
import { isLarge, useWaitFor } from "./size";

type Member = Output<"node.list">["nodes"][number];

function state({ state, lifecycle }: Member) {
  if (state === "unreachable") return <Badge tone="bad">{state}</Badge>;
  const text = lifecycle === "active" ? state : lifecycle;
  return <Badge tone={text === "ready" ? "good" : "warn"}>{text}</Badge>;
}

function share(title: string, percent: (usage: NonNullable<Member["usage"]>) => number): Column<Member> {
  const cell = ({ usage }: Member) =>
    usage ? (
      <Meter value={percent(usage)} max={100}>
        {Math.round(percent(usage))}%
      </Meter>
    ) : (
      "–"
    );
  return { title, width: 140, right: true, cell, sort: ({ usage }) => usage && percent(usage) };
}

const COLUMNS: Column<Member>[] = [
  { title: "Node", cell: (node) => <Link to={["nodes", node.name]} />, sort: (node) => node.name },
  { title: "State", cell: state, sort: (node) => node.state },
  { title: "Role", width: 80, cell: (node) => node.meta_role },
  { title: "Zone", width: 80, cell: (node) => node.zone ?? "–", sort: (node) => node.zone },
  { title: "Version", width: 80, cell: (node) => node.version },
  { title: "Replicas", width: 90, right: true, cell: (node) => count(node.replicas), sort: (node) => node.replicas },
  { title: "VMs", width: 70, right: true, cell: (node) => count(node.vms_running), sort: (node) => node.vms_running },
  share("CPU", (it) => it.cpu_percent),
  share("Memory", (it) => (100 * it.memory_used_bytes) / it.memory_total_bytes),
  share("Disk", (it) => it.disk_percent),
];

const STATES_BY_URGENCY = ["unreachable", "joining", "ready"];

function problemsFirst(nodes: Member[]): Member[] {
  const rank = (node: Member) =>
    2 * STATES_BY_URGENCY.indexOf(node.state) + Number(node.lifecycle === "active" && !node.disk_full);
  return isLarge(nodes) ? nodes.toSorted((a, b) => rank(a) - rank(b)) : nodes;
}

export function Nodes() {
  const live = useLive("node.list", {});
  const waits = useWaitFor(live);
  const rows = useFilter(
    live.data && problemsFirst(live.data.nodes),
    (node) => `${node.name} ${node.state} ${texts(node.labels)}`,
  );
  return (
    <Page
      title="Nodes"
      actions={
        <>
          <Filter label="Filter nodes" />
          <OperationButton operation="token.create" class="primary">
            Add a node
          </OperationButton>
        </>
      }
    >
      <Loaded live={live}>{() => <Table label="Nodes" rows={rows} columns={COLUMNS} />}</Loaded>
      <Peers waits={waits} />
    </Page>
  );
}

function Actions({ node }: { node: Member }) {
  const input = { node: node.name };
  return (
    <>
      {node.lifecycle === "active" && (
        <OperationButton operation="node.drain" input={input}>
          Drain
        </OperationButton>
      )}
      {node.lifecycle === "draining" && (
        <OperationButton operation="node.resume" input={input}>
          Resume
        </OperationButton>
      )}
      <OperationButton operation="node.replace" input={input}>
        Replace
      </OperationButton>
      <OperationButton
        operation={node.state === "unreachable" ? "node.remove" : "node.leave"}
        input={input}
        class="danger"
      >
        Remove
      </OperationButton>
    </>
  );
}

function Details({ node }: { node: Member }) {
  return (
    <div class="columns">
      <Card title="In the cluster">
        <Facts
          facts={{
            Lifecycle: node.lifecycle,
            Role: node.meta_role,
            Replicas: count(node.replicas),
            VMs: `${count(node.vms_running)} of ${node.vms_assigned} running`,
            Labels: texts(node.labels).join(", "),
            Version: node.version,
            ID: node.id,
          }}
        />
      </Card>
      <Card title="Host">
        <Facts
          facts={{
            API: node.api,
            Kafka: node.kafka,
            Peers: node.peer.join(", "),
            CPU: `${plural(node.cores, "core")}, ${node.architecture}`,
            Memory: mebibytes(node.memory_mib),
            Disk:
              node.usage &&
              `${bytes(node.usage.disk_used_bytes + node.usage.disk_free_bytes)}${node.disk_full ? ", full" : ""}`,
            Accelerator: node.accelerator,
            "Why not KVM": node.without_kvm,
          }}
        />
      </Card>
    </div>
  );
}

export function Node({ name }: { name: string }) {
  const live = useLive("node.inspect", { node: name });
  const node = live.data;
  return (
    <Page title={name} status={node && state(node)} actions={node && <Actions node={node} />}>
      <Loaded live={live}>
        {(it) => (
          <>
            {it.reason && (
              <p class="notice warn">
                <Prose text={it.reason} />
              </p>
            )}
            <NodeUse node={it} />
            <Load node={name} />
            <Details node={it} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
