import { type Output, useLive } from "../../api";
import { type Column, Filter, Link, Loaded, OperationButton, Page, Table, useFilter } from "../../components";
import { bytes, duration, mebibytes } from "../../format";
import { Links, NoRows, numberColumn, State, textColumn } from "../shared";

/** All volumes, or those of a VM with its `mounts`, each as `VOLUME:PATH`. */
export function VolumeTable({ vm, mounts }: { vm?: string; mounts?: string[] }) {
  const live = useLive("volume.list", { stale: true });
  const all = useFilter(live.data?.volumes, (it) => `${it.name} ${it.state} ${it.node} ${it.vms}`);
  const volumes = vm ? all.filter((it) => it.vms.includes(vm)) : all;
  const columns: Column<Output<"volume.list">["volumes"][number]>[] = [
    textColumn("Name", (it) => it.name, { cell: (it) => <Link to={["volumes", it.name]} />, width: 160, grow: 2 }),
    textColumn("State", (it) => it.state, { cell: (it) => <State value={it.state} /> }),
    textColumn("Node", (it) => it.node),
    vm
      ? textColumn("Mounted at", ({ name }) => mounts?.find((it) => it.startsWith(`${name}:`))?.slice(name.length + 1))
      : { title: "Used by", cell: (it) => <Links view="vms" names={it.vms} /> },
    numberColumn("Size", (it) => it.size_mib, mebibytes),
    numberColumn("Used", (it) => it.used_bytes, bytes),
    numberColumn("Replicas", (it) => it.replicas),
    numberColumn("Snapshots", (it) => it.snapshot_count),
    numberColumn("Age", (it) => it.age_ms, duration),
  ];
  const empty = (
    <NoRows what="volumes" hint="A volume is a disk that outlives its VM. Add it to a VM's settings as `NAME:/PATH`." />
  );
  return (
    <Loaded live={live}>
      {() => <Table label="Volumes" rows={volumes} columns={columns} rowKey={(it) => it.id} empty={empty} />}
    </Loaded>
  );
}

export function Volumes() {
  return (
    <Page
      title="Volumes"
      actions={
        <OperationButton class="primary" operation="volume.create">
          Create volume
        </OperationButton>
      }
    >
      <Filter label="Filter volumes" />
      <VolumeTable />
    </Page>
  );
}
