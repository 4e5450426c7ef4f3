import { may } from "../../api";
import { Card, type Column, Link, Table } from "../../components";
import { numberColumn, State, textColumn } from "../shared";
import type { Inspected } from "./App";

type Replica = Inspected["vms"][number];

const nodeCell = ({ node }: Replica) => (node && may("node.list") ? <Link to={["nodes", node]} /> : (node ?? "–"));

const COLUMNS: Column<Replica>[] = [
  textColumn("VM", (it) => it.name, { cell: (it) => <Link to={["vms", it.name]} />, width: 150 }),
  textColumn("State", (it) => it.state, { cell: (it) => <State value={it.state} />, grow: 0 }),
  textColumn("Node", (it) => it.node, { cell: nodeCell, width: 90 }),
  numberColumn("Revision", (it) => it.revision, String),
  numberColumn("Restarts", (it) => it.restarts),
  textColumn("Reason", (it) => it.reason, { width: 200, grow: 4 }),
];

export function Replicas({ app }: { app: Inspected }) {
  return (
    <Card title="Replicas">
      <Table label="Replicas" rows={app.vms} columns={COLUMNS} rowKey={(it) => it.name} empty="No replicas" />
    </Card>
  );
}
