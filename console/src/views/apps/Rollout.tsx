import { Card } from "../../components";
import { plural } from "../../format";
import type { Inspected } from "./App";

/** Such as `2 ready, 1 draining`. */
function countByState(replicas: Inspected["vms"]): string {
  const states = [...new Set(replicas.map((it) => it.state))];
  return states.map((state) => `${replicas.filter((it) => it.state === state).length} ${state}`).join(", ");
}

/** The progress of a roll-out, shown until the last replica of another revision is gone. */
export function Rollout({ app }: { app: Inspected }) {
  const outgoing = app.vms.filter((it) => it.revision !== app.revision);
  const underWay = ["deploying", "rolling back", "failed"].includes(app.state) || outgoing.length > 0;
  if (!underWay || ["stopped", "deleting"].includes(app.state)) return null;
  const back = app.revisions.some((it) => it.revision > app.revision);
  return (
    <Card title={`${back ? "Rolling back to" : "Rolling out"} revision ${app.revision}`}>
      <progress class="app-progress" aria-label="Ready replicas" value={app.updated} max={app.replicas} />
      <p role="status" aria-label="Roll-out">
        {app.updated} of {plural(app.replicas, back ? "replica" : "new replica")} ready
        {outgoing.length > 0 && <span class="muted"> · being replaced: {countByState(outgoing)}</span>}
      </p>
    </Card>
  );
}
