// Each node's own view of the others. A link that fails in one direction shows here and nowhere else.

import { type Output, useLive } from "../api";
import { Badge, Card, type Column, Link, Loaded, Table } from "../components";
import { duration, plural } from "../format";
import { isLarge, someNames } from "./size";

/** As `NODE_UNREACHABLE_AFTER` in the node. */
const SILENT_MS = 1500;

type View = Output<"node.peers">["nodes"][number];

const misses = (view: View, peer: string) => peer !== view.node && (view.heard_ms[peer] ?? SILENT_MS) >= SILENT_MS;

function heard(view: View, peer: string) {
  if (view.node === peer) return view.error ? <Badge tone="bad">no answer</Badge> : <span class="muted">itself</span>;
  if (view.error) return <span class="muted">unknown</span>;
  if (!misses(view, peer)) return <Badge tone="good">hears it</Badge>;
  return <Badge tone="bad">silent {peer in view.heard_ms && duration(view.heard_ms[peer])}</Badge>;
}

const OBSERVER: Column<View>[] = [
  { title: "Seen from", width: 90, cell: (view) => <Link to={["nodes", view.node]} /> },
  { title: "Its leader", width: 80, cell: (view) => view.leader ?? (view.error ? "–" : "none") },
];

function Matrix({ views }: { views: View[] }) {
  const peers = views.map(({ node }) => ({ title: node, width: 112, cell: (view: View) => heard(view, node) }));
  return <Table label="Peers" rows={views} columns={[...OBSERVER, ...peers]} />;
}

/** A node that does not answer has one row, and is not repeated in the rows of all that miss it. */
function Problems({ views }: { views: View[] }) {
  const answering = views.filter((view) => !view.error).map((view) => view.node);
  const problem = (view: View) => {
    if (view.error) return `no answer: ${view.error}`;
    const missed = answering.filter((peer) => misses(view, peer));
    if (missed.length) return `does not hear ${someNames(missed)}`;
    return view.leader ? undefined : "knows no leader";
  };
  const rows = views.filter(problem);
  const hearing = views.filter((view) => !view.error && !answering.some((peer) => misses(view, peer)));
  return (
    <>
      {rows.length > 0 && (
        <Table label="Peers" rows={rows} columns={[...OBSERVER, { title: "Problem", grow: 4, cell: problem }]} />
      )}
      <p class="muted">
        {hearing.length} of {plural(views.length, "node")} hear all that answer.
      </p>
    </>
  );
}

export function Peers({ waits }: { waits: boolean }) {
  return (
    <Card title="How the nodes see each other">
      <Loaded live={useLive("node.peers", waits ? null : {})}>
        {({ nodes }) => (isLarge(nodes) ? <Problems views={nodes} /> : <Matrix views={nodes} />)}
      </Loaded>
    </Card>
  );
}
