import { type Output, useLive } from "../../api";
import { type Column, OperationButton } from "../../components";
import { duration } from "../../format";
import { actionColumn, ListPage, numberColumn, textColumn } from "../shared";

type Secret = Output<"secret.list">["secrets"][number];

export function Secrets() {
  const live = useLive("secret.list", {});
  const columns: Column<Secret>[] = [
    textColumn("Name", (it) => it.name, { grow: 3 }),
    numberColumn("Uses", (it) => it.uses),
    numberColumn("Version", (it) => it.version),
    numberColumn("Age", (it) => it.age_ms, duration),
    ...actionColumn("secret.put", 180, ({ name }: Secret) => (
      <>
        <OperationButton operation="secret.put" input={{ name }} fields={[]}>
          Replace
        </OperationButton>
        <OperationButton class="danger" operation="secret.delete" input={{ name }}>
          Delete
        </OperationButton>
      </>
    )),
  ];
  const create = (
    <OperationButton class="primary" operation="secret.put" fields={[]}>
      Create secret
    </OperationButton>
  );
  return (
    <ListPage
      title="Secrets"
      live={live}
      rows={live.data?.secrets}
      columns={columns}
      hint="VMs and webhooks can use a secret. Its value is never shown again."
      actions={create}
    />
  );
}
