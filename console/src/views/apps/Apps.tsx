import { type Output, useLive } from "../../api";
import { type Column, Filter, Link, Loaded, OperationButton, Page, Table, useFilter } from "../../components";
import { count, plural } from "../../format";
import { href, navigate } from "../../router";
import { NoRows, numberColumn, State, textColumn } from "../shared";

type Listed = Output<"app.list">["apps"][number];

const COLUMNS: Column<Listed>[] = [
  textColumn("Name", (it) => it.name, { cell: (it) => <Link to={["apps", it.name]} />, width: 130 }),
  textColumn("State", (it) => it.state, { cell: (it) => <State value={it.state} />, width: 120, grow: 0 }),
  { ...numberColumn("Ready", (it) => it.ready, count, 80), cell: (it) => `${it.ready}/${it.replicas}` },
  numberColumn("Revision", (it) => it.revision, String, 84),
  textColumn("Image", (it) => it.image),
  textColumn("Ports", (it) => it.publish.join(", ") || null, { width: 170 }),
  textColumn("Hosts", (it) => it.host.join(", ") || null, { width: 170, grow: 2 }),
  textColumn("Reason", (it) => it.reason, { grow: 2 }),
];

export function Apps() {
  const live = useLive("app.list", { stale: true });
  const apps = useFilter(live.data?.apps, (it) => [it.name, it.state, it.image, ...it.publish, ...it.host].join(" "));
  const deploy = (
    <OperationButton class="primary" operation="app.deploy" onDone={(it) => navigate(href(["apps", it.name]))}>
      Deploy app
    </OperationButton>
  );
  const empty = (
    <NoRows
      what="apps"
      hint="An app runs identical VMs behind one address. Create one with `muster app deploy NAME --image IMAGE`."
    />
  );
  return (
    <Page title="Apps" actions={deploy}>
      <div class="toolbar">
        <Filter label="Filter by name, state or host" />
        {apps.length > 0 && (
          <span class="muted">
            {plural(apps.length, "app")} · {count(apps.filter((it) => it.state === "ready").length)} ready
          </span>
        )}
      </div>
      <Loaded live={live}>
        {() => <Table label="Apps" rows={apps} columns={COLUMNS} rowKey={(it) => it.name} empty={empty} />}
      </Loaded>
    </Page>
  );
}
