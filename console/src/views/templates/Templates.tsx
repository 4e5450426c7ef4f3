import { type Output, useLive } from "../../api";
import { type Column, Loaded, OperationButton, Page, Table } from "../../components";
import { duration, mebibytes } from "../../format";
import { href, navigate } from "../../router";
import { actionColumn, NoRows, numberColumn, textColumn } from "../shared";

type Listed = Output<"template.list">["templates"][number];

export function Templates() {
  const live = useLive("template.list", { stale: true });
  const columns: Column<Listed>[] = [
    textColumn("Name", (it) => it.name),
    textColumn("From", (it) => it.source),
    numberColumn("Memory", (it) => it.memory_mib, mebibytes),
    textColumn("Nodes", (it) => it.nodes.join(", ")),
    textColumn("Needs", (it) => it.platform, { grow: 3 }),
    numberColumn("Age", (it) => it.age_ms, duration),
    ...actionColumn("template.delete", 170, ({ name }: Listed) => (
      <>
        <OperationButton
          operation="vm.create"
          input={{ template: name }}
          fields={["command"]}
          onDone={(it) => navigate(href(["vms", it.name]))}
        >
          Clone
        </OperationButton>
        <OperationButton class="danger" operation="template.delete" input={{ name }}>
          Delete
        </OperationButton>
      </>
    )),
  ];
  const empty = (
    <NoRows
      what="templates"
      hint="Clones of a template start without booting. Save a running VM with `muster template create NAME --from VM`."
    />
  );
  return (
    <Page
      title="Templates"
      actions={
        <OperationButton class="primary" operation="template.create">
          Create template
        </OperationButton>
      }
    >
      <Loaded live={live}>
        {(it) => (
          <Table label="Templates" rows={it.templates} columns={columns} rowKey={(it) => it.name} empty={empty} />
        )}
      </Loaded>
    </Page>
  );
}
