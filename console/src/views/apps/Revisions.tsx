import { Badge, type Column, OperationButton, Table } from "../../components";
import { duration } from "../../format";
import { actionColumn, numberColumn, State, textColumn } from "../shared";
import type { Inspected } from "./App";

type Revision = Inspected["revisions"][number];

/** Any other outcome is the reason of a failure. */
const hasFailed = (it: Revision) => !["succeeded", "unfinished"].includes(it.outcome);
const outcome = (it: Revision) => (hasFailed(it) ? "failed" : it.outcome);

export function Revisions({ app }: { app: Inspected }) {
  const number = ({ revision }: Revision) => (
    <>
      {revision} {revision === app.revision && <Badge tone="info">Current</Badge>}
    </>
  );
  const rollBack = ({ revision }: Revision) =>
    revision !== app.revision &&
    app.state !== "deleting" && (
      <OperationButton operation="app.rollback" input={{ name: app.name, to: revision }}>
        Redeploy
      </OperationButton>
    );
  const columns: Column<Revision>[] = [
    { title: "Revision", cell: number, sort: (it) => it.revision, width: 130, grow: 0 },
    textColumn("Outcome", outcome, { cell: (it) => <State value={outcome(it)} />, grow: 0 }),
    textColumn("Image", (it) => it.image),
    numberColumn("Age", (it) => it.age_ms, duration),
    textColumn("Reason", (it) => (hasFailed(it) ? it.outcome : ""), { width: 200, grow: 3 }),
    ...actionColumn("app.rollback", 120, rollBack),
  ];
  return <Table label="Revisions" rows={app.revisions.toReversed()} columns={columns} rowKey={(it) => it.revision} />;
}
