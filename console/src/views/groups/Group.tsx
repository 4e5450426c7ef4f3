import { useState } from "preact/hooks";
import { may, type Output, useLive } from "../../api";
import { type Column, Link, Loaded, OperationButton, Page, Stat, Table, Tabs, Text } from "../../components";
import { count } from "../../format";
import { href, navigate } from "../../router";
import { numberColumn, State, textColumn } from "../shared";
import { lagColumn } from "./Groups";
import { ResetDialog } from "./ResetDialog";

type Described = Output<"group.describe">;
type Partition = Described["partitions"][number];

const OFFSETS: Column<Partition>[] = [
  textColumn("Topic", (it) => it.topic, { cell: (it) => <Link to={["topics", it.topic]} />, width: 160 }),
  numberColumn("Partition", (it) => it.partition),
  textColumn("Member", (it) => it.member),
  {
    ...numberColumn("Next offset", (it: Partition) => it.offset, count, 140),
    cell: ({ topic, partition, offset }) =>
      offset == null ? "–" : <a href={href(["topics", topic], { partition, from: offset })}>{count(offset)}</a>,
  },
  numberColumn("End offset", (it) => it.end, count, 140),
];

const MEMBERS: Column<Described["members"][number]>[] = [
  textColumn("Member", (it) => it.instance ?? it.member, { grow: 2 }),
  textColumn("Client", (it) => it.client_id),
  textColumn("Host", (it) => it.client_host),
  textColumn("Partitions", (it) => it.assigned.join(", "), { grow: 2 }),
];

function Details({ lag, partitions, members, protocol, group_protocol, coordinator, generation }: Described) {
  const tabs = {
    Offsets: (
      <Table
        label="Offsets"
        rows={partitions}
        columns={[...OFFSETS, lagColumn(partitions)]}
        empty="No committed offsets"
      />
    ),
    Members: <Table label="Members" rows={members} columns={MEMBERS} empty="No consumer is running" />,
  };
  return (
    <>
      <div class="stats">
        <Stat label="Lag" value={count(lag)}>
          {partitions.some((it) => it.lag == null) ? "or more: some offsets are unknown" : "messages left to read"}
        </Stat>
        <Stat label="Members" value={members.length}>
          generation {generation}
        </Stat>
        <Stat label="Protocol" value={group_protocol}>
          <Text value={protocol} />
        </Stat>
        <Stat label="Coordinator" value={<Text value={coordinator ?? "–"} />} />
      </div>
      <Tabs tabs={tabs} />
    </>
  );
}

export function Group({ name }: { name: string }) {
  const live = useLive("group.describe", { name });
  const [resetting, setResetting] = useState(false);
  const actions = live.data && (
    <>
      <OperationButton
        class="danger"
        operation="group.delete"
        input={{ name }}
        onDone={() => navigate(href(["groups"]))}
      >
        Delete
      </OperationButton>
      {live.data.group_protocol === "share" && (
        <OperationButton operation="group.configure" input={{ name }}>
          Configure
        </OperationButton>
      )}
      {may("group.reset", name) && live.data.partitions[0] && (
        <button type="button" class="primary" onClick={() => setResetting(true)}>
          Reset offsets
        </button>
      )}
    </>
  );
  return (
    <Page title={name} status={<State value={live.data?.state} />} actions={actions}>
      <Loaded live={live}>{(group) => <Details {...group} />}</Loaded>
      {resetting && live.data && <ResetDialog group={live.data} onClose={() => setResetting(false)} />}
    </Page>
  );
}
