import { useState } from "preact/hooks";
import { type Input, may, type Output, useLive } from "../../api";
import { catalog } from "../../api/catalog";
import {
  Badge,
  Card,
  type Column,
  Empty,
  Loaded,
  OperationButton,
  Page,
  Prose,
  Stat,
  Table,
  Text,
} from "../../components";
import { bytes, duration, plural, time } from "../../format";
import { actionColumn, numberColumn, textColumn } from "../shared";

/** A store with its credentials. Empty for that of the schedule. */
type Access = Input<"backup.list">;
type Backup = Output<"backup.list">["backups"][number];

/** Each load reads from the store. */
const EVERY_MS = 60_000;

function Summary({ last_backup: last, last_failure: failure, running, schedule }: Output<"backup.status">) {
  return (
    <>
      {failure && (
        <p class="notice bad">
          <Prose text={`A backup failed ${duration(failure.age_ms)} ago: ${failure.reason}`} />
        </p>
      )}
      {last?.flaws && (
        <p class="notice warn">
          <Prose text={`The last backup was made, but ${last.flaws}`} />
        </p>
      )}
      <div class="stats">
        <Stat label="Last backup" value={last ? `${duration(last.age_ms)} ago` : "never"}>
          <Text value={last?.name} />
        </Stat>
        <Stat label="Schedule" value={schedule ? `every ${duration(schedule.every_ms)}` : "none"}>
          {schedule && `next in ${duration(schedule.next_in_ms)}`}
        </Stat>
        <Stat label="Running" value={running?.kind ?? "nothing"}>
          {running && <Text value={`on ${running.node} for ${duration(running.age_ms)}`} />}
        </Stat>
      </div>
    </>
  );
}

const contents = (it: Backup) =>
  it.problem ?? [plural(it.topics, "topic"), plural(it.vms, "VM"), plural(it.volumes, "volume")].join(", ");

function Stored({ access }: { access: Access }) {
  const live = useLive("backup.list", access, EVERY_MS);
  const columns: Column<Backup>[] = [
    textColumn("Made", (it) => (it.created_ms ? time(it.created_ms) : it.name), { width: 180 }),
    {
      title: "State",
      cell: (it) =>
        it.complete && !it.problem ? <Badge tone="good">Complete</Badge> : <Badge tone="bad">Incomplete</Badge>,
    },
    textColumn("Contents", contents, { width: 200, grow: 3 }),
    numberColumn("Size", (it) => it.size_bytes, bytes),
    numberColumn("Added", (it) => it.added_bytes, bytes),
    ...actionColumn("backup.restore", 240, ({ name }: Backup) => (
      <>
        <OperationButton operation="backup.restore" input={{ ...access, name }}>
          Restore
        </OperationButton>
        <OperationButton operation="backup.verify" input={{ ...access, name }}>
          Verify
        </OperationButton>
        <OperationButton class="danger" operation="backup.delete" input={{ ...access, name }}>
          Delete
        </OperationButton>
      </>
    )),
  ];
  return (
    <Loaded live={live}>
      {(it) => (
        <Card title={`${it.store} on ${it.node}`}>
          <Table
            label="Backups"
            rows={it.backups.toSorted((a, b) => b.created_ms - a.created_ms)}
            columns={columns}
            rowKey={(row) => row.name}
            empty="No backups in this store"
          />
        </Card>
      )}
    </Loaded>
  );
}

export function Backups() {
  const live = useLive("backup.status", {});
  const [access, setAccess] = useState<Access>({});
  const open = (_: unknown, input: object) =>
    setAccess(Object.fromEntries(Object.entries(input).filter(([field]) => catalog.get("backup.list")?.fields[field])));
  const actions = (
    <>
      <OperationButton operation="backup.list" onDone={open}>
        Open a store
      </OperationButton>
      <OperationButton operation="backup.schedule" fields={["store", "passphrase", "every", "keep"]}>
        Schedule
      </OperationButton>
      <OperationButton class="primary" operation="backup.create" input={access} onDone={open}>
        Back up now
      </OperationButton>
    </>
  );
  return (
    <Page title="Backups" actions={actions}>
      <Loaded live={live}>
        {(status) => (
          <>
            <Summary {...status} />
            {may("backup.list") &&
              (access.store || status.schedule ? (
                <Stored access={access} />
              ) : (
                <Empty title="No store is open">Open one to see and restore its backups, or set a schedule.</Empty>
              ))}
          </>
        )}
      </Loaded>
    </Page>
  );
}
