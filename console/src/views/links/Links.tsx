import { type Output, useLive } from "../../api";
import { type Column, OperationButton } from "../../components";
import { actionColumn, ListPage, numberColumn, State, textColumn } from "../shared";

type Link = Output<"link.list">["links"][number];

function action({ name, state }: Link) {
  return state === "promoted" ? (
    <OperationButton class="danger" operation="link.delete" input={{ name }}>
      Delete
    </OperationButton>
  ) : (
    <OperationButton class="danger" operation="link.promote" input={{ name }} fields={["force"]}>
      Promote
    </OperationButton>
  );
}

export function Links() {
  const live = useLive("link.list", {});
  const columns: Column<Link>[] = [
    textColumn("Name", (it) => it.name),
    { title: "State", cell: (it) => <State value={it.state} />, width: 110, grow: 0 },
    textColumn("Source", (it) => it.from, { width: 180 }),
    numberColumn("Topics", (it) => it.topics.length),
    numberColumn("Lag", (it) => it.lag),
    textColumn("Problem", (it) => [...it.obstacles, ...it.missed].join(". "), { grow: 3 }),
    ...actionColumn("link.promote", 110, action),
  ];
  const create = (
    <OperationButton class="primary" operation="link.create" fields={["from", "topic"]}>
      Create link
    </OperationButton>
  );
  return (
    <ListPage
      title="Links"
      live={live}
      rows={live.data?.links}
      columns={columns}
      hint="A link copies the topics of a Kafka or another muster with the same offsets."
      actions={create}
    />
  );
}
