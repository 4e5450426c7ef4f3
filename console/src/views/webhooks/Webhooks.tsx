import { type Output, useLive } from "../../api";
import { type Column, OperationButton } from "../../components";
import { duration } from "../../format";
import { actionColumn, ListPage, numberColumn, State, textColumn } from "../shared";

type Webhook = Output<"webhook.list">["webhooks"][number];

export function Webhooks() {
  const live = useLive("webhook.list", {});
  const columns: Column<Webhook>[] = [
    textColumn("Name", (it) => it.name),
    {
      title: "State",
      cell: (it) => <State value={it.failure ? "failed" : it.delivered_ago_ms == null ? "waiting" : "ok"} />,
      width: 100,
      grow: 0,
    },
    textColumn("Receiver", (it) => it.origin, { width: 180 }),
    textColumn("Events", (it) => it.events.join(", ") || "all"),
    textColumn("Problem", (it) => it.failure, { grow: 3 }),
    numberColumn(
      "Delivered",
      (it) => it.delivered_ago_ms,
      (ms) => `${duration(ms)} ago`,
    ),
    ...actionColumn("webhook.delete", 100, ({ name }: Webhook) => (
      <OperationButton class="danger" operation="webhook.delete" input={{ name }}>
        Delete
      </OperationButton>
    )),
  ];
  const create = (
    <OperationButton class="primary" operation="webhook.create" fields={["event", "format"]}>
      Create webhook
    </OperationButton>
  );
  return (
    <ListPage
      title="Webhooks"
      live={live}
      rows={live.data?.webhooks}
      columns={columns}
      hint="A webhook posts the cluster's events and alerts to a chat or another service."
      actions={create}
    />
  );
}
