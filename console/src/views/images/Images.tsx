import { type Output, useLive } from "../../api";
import { Badge, type Column, OperationButton } from "../../components";
import { bytes, duration } from "../../format";
import { href, navigate } from "../../router";
import { actionColumn, Links, ListPage, numberColumn, textColumn } from "../shared";

type Image = Output<"image.list">["images"][number];

export function Images() {
  const live = useLive("image.list", { stale: true });
  const columns: Column<Image>[] = [
    textColumn("Name", (it) => it.name, { width: 180, grow: 2 }),
    textColumn("Kind", (it) => it.kind),
    {
      title: "Nodes",
      cell: (it) => (it.nodes.length ? <Links view="nodes" names={it.nodes} /> : <Badge tone="bad">No copy</Badge>),
      width: 170,
    },
    { title: "Used by", cell: (it) => <Links view="vms" names={it.vms} /> },
    numberColumn("On disk", (it) => it.used_bytes, bytes),
    numberColumn("Age", (it) => it.age_ms, duration),
    ...actionColumn("image.delete", 190, ({ name }: Image) => (
      <>
        <OperationButton
          operation="vm.create"
          input={{ image: name }}
          onDone={(it) => navigate(href(["vms", it.name]))}
        >
          Create VM
        </OperationButton>
        <OperationButton class="danger" operation="image.delete" input={{ name }}>
          Delete
        </OperationButton>
      </>
    )),
  ];
  const pull = (
    <OperationButton class="primary" operation="image.pull" fields={[]}>
      Pull image
    </OperationButton>
  );
  const hint = "`minimal` is built in. Pull one from a registry, or upload one with `muster image import`.";
  return (
    <ListPage
      title="Images"
      live={live}
      rows={live.data?.images.filter((it) => it.kind !== "template")}
      columns={columns}
      hint={hint}
      actions={pull}
    />
  );
}
