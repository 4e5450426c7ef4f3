import { type Output, useLive } from "../../api";
import { Card, type Column, Facts, Loaded, OperationButton, Page, Table } from "../../components";
import { bytes, duration, mebibytes } from "../../format";
import { href, navigate } from "../../router";
import { actionColumn, Links, numberColumn, State, textColumn } from "../shared";

type Copy = NonNullable<Output<"volume.inspect">["copies"]>[number];

const COPY_COLUMNS: Column<Copy>[] = [
  textColumn("Node", (it) => it.node),
  textColumn("State", (it) => it.state, { cell: (it) => <State value={it.state} /> }),
  textColumn("Role", (it) => (it.leader ? "leader" : "follower")),
  textColumn("Progress", (it) => (typeof it.percent === "number" ? `${it.percent}%` : it.reason)),
  numberColumn("Fetched", (it) => it.fetched_bytes, bytes),
  numberColumn("Repaired blocks", (it) => it.repaired_blocks),
];

function Details({ name, snapshots, copies = [], ...volume }: Output<"volume.inspect">) {
  type Snapshot = (typeof snapshots)[number];
  const columns: Column<Snapshot>[] = [
    textColumn("Name", (it) => it.name),
    numberColumn("Size", (it) => it.size_mib, mebibytes),
    numberColumn("On disk", (it) => it.used_mib, mebibytes),
    numberColumn("Age", (it) => it.age_ms, duration),
    ...actionColumn("volume.restore", 250, ({ name: snapshot }: Snapshot) => (
      <>
        <OperationButton operation="volume.clone" input={{ name, snapshot }}>
          Clone
        </OperationButton>
        <OperationButton operation="volume.restore" input={{ name, snapshot }}>
          Restore
        </OperationButton>
        <OperationButton class="danger" operation="volume.delete-snapshot" input={{ name, snapshot }}>
          Delete
        </OperationButton>
      </>
    )),
  ];
  const facts = {
    Reason: volume.reason,
    Size: mebibytes(volume.size_mib),
    "On disk": mebibytes(volume.used_mib),
    Node: volume.node,
    "Used by": <Links view="vms" names={volume.vms} />,
    File: volume.file,
    Age: duration(volume.age_ms),
  };
  return (
    <>
      <Card title="Details">
        <Facts facts={facts} />
      </Card>
      {copies.length > 0 && (
        <Card title="Replicas">
          <Table label="Replicas" rows={copies} columns={COPY_COLUMNS} rowKey={(it) => it.node} empty="No replicas" />
        </Card>
      )}
      <Card
        title="Snapshots"
        actions={
          <OperationButton operation="volume.snapshot" input={{ name }}>
            Take snapshot
          </OperationButton>
        }
      >
        <Table label="Snapshots" rows={snapshots} columns={columns} rowKey={(it) => it.name} empty="No snapshots" />
      </Card>
    </>
  );
}

export function Volume({ name }: { name: string }) {
  const live = useLive("volume.inspect", { name });
  const actions = live.data && (
    <>
      <OperationButton operation="volume.grow" input={{ name }}>
        Grow
      </OperationButton>
      <OperationButton operation="volume.update" input={{ name }}>
        Replicate or move
      </OperationButton>
      <OperationButton operation="volume.clone" input={{ name }}>
        Clone
      </OperationButton>
      <OperationButton
        class="danger"
        operation="volume.delete"
        input={{ name }}
        onDone={() => navigate(href(["volumes"]))}
      >
        Delete
      </OperationButton>
    </>
  );
  return (
    <Page title={name} status={<State value={live.data?.state} />} actions={actions}>
      <Loaded live={live}>{(it) => <Details {...it} />}</Loaded>
    </Page>
  );
}
