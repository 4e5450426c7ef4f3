import type { Output } from "../../api";
import { Badge, type Column, OperationButton, Table, Text } from "../../components";
import { bytes, count } from "../../format";
import { href } from "../../router";
import { actionColumn, Meter, Missing, numberColumn, textColumn } from "../shared";

export function Partitions({ topic: { name, compacted }, partitions, unreachable }: Output<"topic.describe">) {
  type Partition = (typeof partitions)[number];
  const longest = Math.max(...partitions.map((it) => it.high_watermark ?? 0));
  const replicas = (it: Partition) =>
    it.replicas.map((node, at) => [
      at ? ", " : "",
      it.down.includes(node) ? (
        <Badge key={node} tone="bad">
          <Text value={`${node} down`} />
        </Badge>
      ) : (
        <Text key={node} value={it.voters.includes(node) ? node : `${node} (learner)`} />
      ),
    ]);
  const columns: Column<Partition>[] = [
    {
      title: "Partition",
      cell: ({ partition }) => <a href={href(["topics", name], { partition })}>Partition {partition}</a>,
      sort: (it) => it.partition,
    },
    textColumn("Leader", (it) => it.leader, { cell: (it) => it.leader ?? <Badge tone="bad">No leader</Badge> }),
    { title: "Replicas", cell: replicas, width: 240, grow: 2 },
    textColumn("Placement", (it) => it.assigned?.join(", ") ?? "automatic"),
    numberColumn(
      "Records",
      (it) => it.records_kept,
      (it) => `${compacted && it ? "≤ " : ""}${count(it)}`,
    ),
    numberColumn("Size", (it) => it.size_bytes, bytes),
    {
      ...numberColumn("End offset", (it: Partition) => it.high_watermark, count, 170),
      cell: (it) => (
        <Meter value={it.high_watermark} max={longest}>
          {count(it.high_watermark)}
        </Meter>
      ),
    },
    ...actionColumn("topic.reassign", 100, ({ partition, replicas: to }: Partition) => (
      <OperationButton operation="topic.reassign" input={{ name, partition, to }}>
        Move
      </OperationButton>
    )),
  ];
  return (
    <>
      <Missing reasons={unreachable} />
      <Table label="Partitions" rows={partitions} columns={columns} />
    </>
  );
}
