import { type Output, useLive } from "../../api";
import { Card, type Column, Facts, Loaded, Page, Table } from "../../components";
import { bytes } from "../../format";
import { bytesPerSecond, NoRows, numberColumn, percent, State, textColumn } from "../shared";

type Plan = Output<"cluster.balance">;

const NODES: Column<Plan["nodes"][number]>[] = [
  textColumn("Node", (it) => it.name),
  textColumn("Zone", (it) => it.zone),
  numberColumn("Replicas", (it) => it.replicas),
  numberColumn("To lead", (it) => it.leaders),
  numberColumn("Size", (it) => it.size_bytes, bytes),
  numberColumn("Traffic", (it) => it.traffic_bytes, bytesPerSecond),
  numberColumn("Disk", (it) => it.disk_percent, percent),
];

const MOVES: Column<Plan["moves"][number]>[] = [
  textColumn("Group", (it) => it.name),
  { title: "State", cell: (it) => <State value={it.state} />, width: 110, grow: 0 },
  textColumn("From", (it) => it.from.join(", ")),
  textColumn("To", (it) => it.to.join(", ")),
  numberColumn("Size", (it) => it.size_bytes, bytes),
  numberColumn("Copied", (it) => it.copied_bytes, bytes),
];

export function Balance() {
  const live = useLive("cluster.balance", {});
  const empty = <NoRows what="moves" hint="Replicas and leaders move when the nodes differ by more than a tenth." />;
  return (
    <Page title="Balance" status={live.data && <State value={live.data.state} />}>
      <Loaded live={live}>
        {(plan) => (
          <>
            <Card title="Nodes">
              <Table label="Nodes" rows={plan.nodes} columns={NODES} rowKey={(it) => it.name} />
            </Card>
            <Card title="Moves">
              <Facts
                facts={{
                  "Still to copy": bytes(plan.remaining_bytes),
                  "Rate for each node": bytesPerSecond(plan.rate_bytes),
                  Obstacles: plan.obstacles.join(". "),
                }}
              />
              <Table label="Moves" rows={plan.moves} columns={MOVES} rowKey={(it) => `${it.group}`} empty={empty} />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
