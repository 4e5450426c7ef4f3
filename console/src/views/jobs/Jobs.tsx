import { type Output, useLive } from "../../api";
import { type Column, Filter, Link, Loaded, OperationButton, Page, Table, useFilter } from "../../components";
import { count } from "../../format";
import { href, navigate } from "../../router";
import { NoRows, numberColumn, State, textColumn } from "../shared";

const MAIN_SETTINGS = ["image", "command", "schedule", "timezone", "retries", "timeout"];

const COLUMNS: Column<Output<"job.list">["jobs"][number]>[] = [
  textColumn("Name", (it) => it.name, { cell: (it) => <Link to={["jobs", it.name]} />, width: 130 }),
  textColumn("State", (it) => it.state, { cell: (it) => <State value={it.state} />, width: 110, grow: 0 }),
  textColumn("Runs on", (it) => it.runs_on, { width: 190 }),
  numberColumn("Running", (it) => it.running, count, 84),
  numberColumn("Waiting", (it) => it.waiting, count, 84),
  numberColumn("Succeeded", (it) => it.succeeded, count, 100),
  numberColumn("Failed", (it) => it.failed, count, 76),
  textColumn("Reason", (it) => it.reason, { grow: 3 }),
];

export function Jobs() {
  const live = useLive("job.list", { stale: true });
  const jobs = useFilter(live.data?.jobs, (it) => [it.name, it.state, it.runs_on].join(" "));
  const create = (
    <OperationButton
      class="primary"
      operation="job.create"
      fields={MAIN_SETTINGS}
      onDone={(it) => navigate(href(["jobs", it.name]))}
    >
      Create job
    </OperationButton>
  );
  const empty = (
    <NoRows what="jobs" hint="A job runs a program to its end. Create one with `muster job create NAME -- COMMAND`." />
  );
  return (
    <Page title="Jobs" actions={create}>
      <div class="toolbar">
        <Filter label="Filter by name or state" />
      </div>
      <Loaded live={live}>
        {() => <Table label="Jobs" rows={jobs} columns={COLUMNS} rowKey={(it) => it.name} empty={empty} />}
      </Loaded>
    </Page>
  );
}
