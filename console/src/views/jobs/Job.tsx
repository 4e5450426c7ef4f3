import { collect, type Output, useLive, useLoad } from "../../api";
import { Card, type Column, Facts, Link, Loaded, OperationButton, Page, Table } from "../../components";
import { duration } from "../../format";
import { href, navigate, useQuery } from "../../router";
import { actionColumn, numberColumn, State, textColumn } from "../shared";
import { LogLines } from "../shared/LogLines";

type Inspected = Output<"job.inspect">;
type Run = Output<"job.runs">["runs"][number];
type Attempt = Inspected["attempts"][number];

/** All ended runs, and the head of the queue. */
const RUNS_MAX = 300;
const LINES_MAX = 500;
const DEADLINE_MS = 8000;

function outcomeColumns<T extends Run | Attempt>(): Column<T>[] {
  return [
    textColumn("State", (it) => it.state, { cell: (it) => <State value={it.state} />, width: 120, grow: 0 }),
    textColumn("Exit code", (it) => it.exit_code?.toString() ?? null, { width: 90, grow: 0 }),
    numberColumn("Duration", (it) => it.duration_ms, duration),
    textColumn("Reason", (it) => it.reason, { grow: 3 }),
  ];
}

const ATTEMPTS: Column<Attempt>[] = [
  numberColumn("Index", (it) => it.index, String, 70),
  numberColumn("Attempt", (it) => it.attempt, String, 84),
  textColumn("Node", (it) => it.node),
  textColumn("VM", (it) => it.vm, { cell: (it) => (it.vm ? <Link to={["vms", it.vm]} /> : "–") }),
  ...outcomeColumns<Attempt>(),
];

function Runs({ name }: { name: string }) {
  const live = useLive("job.runs", { name, limit: RUNS_MAX, stale: true });
  const columns: Column<Run>[] = [
    {
      ...numberColumn("Run", (it) => it.run, String, 70),
      cell: ({ run }) => <a href={href(["jobs", name], { run })}>{run}</a>,
    },
    textColumn("For", (it) => it.trigger, { width: 190 }),
    textColumn("Tasks", (it) => `${it.succeeded}/${it.count}`, { width: 80, grow: 0 }),
    ...outcomeColumns<Run>(),
    ...actionColumn(
      "job.cancel",
      90,
      ({ run, exit_code }: Run) =>
        exit_code === null && (
          <OperationButton operation="job.cancel" input={{ name, run }}>
            Cancel
          </OperationButton>
        ),
    ),
  ];
  return (
    <Loaded live={live}>
      {(it) => (
        <Table
          label="Runs"
          rows={[...it.runs].reverse()}
          columns={columns}
          rowKey={(it) => String(it.run)}
          empty="No runs yet"
        />
      )}
    </Loaded>
  );
}

/** Each load scans the log, which seldom grows after the run has ended. */
const ENDED_EVERY_MS = 60_000;

function RunOutput({ name, run, ended }: { name: string; run: number; ended: boolean }) {
  const input = { name, run, tail: LINES_MAX };
  const live = useLoad(
    (signal) => collect("job.logs", input, { signal, deadlineMs: DEADLINE_MS }),
    [input],
    ended ? ENDED_EVERY_MS : undefined,
  );
  return <LogLines live={live} source={(it) => `${it.index}.${it.attempt}`} />;
}

function Details({ name, run, attempts, ...job }: Inspected) {
  const facts = {
    Reason: job.reason,
    "Runs on": job.runs_on,
    "Next tick": job.next_tick,
    Lag: job.group && <Link to={["groups", job.group]} />,
    Image: job.image,
    Runs: `${job.running} running, ${job.waiting} waiting, ${job.succeeded} succeeded, ${job.failed} failed`,
  };
  return (
    <>
      <Card title="Details">
        <Facts facts={facts} />
      </Card>
      {run && (
        <Card title={`Run ${run.run}`}>
          <Table
            label="Attempts"
            rows={attempts}
            columns={ATTEMPTS}
            rowKey={(it) => `${it.index}.${it.attempt}`}
            empty={run.exit_code === null ? "No attempts yet" : "No attempts are kept"}
          />
          <RunOutput name={name} run={run.run} ended={run.exit_code !== null} />
        </Card>
      )}
      <Card title="Runs">
        <Runs name={name} />
      </Card>
    </>
  );
}

export function Job({ name }: { name: string }) {
  const [run] = useQuery("run");
  const live = useLive("job.inspect", { name, run: run ? Number(run) : undefined });
  const paused = live.data?.state === "paused";
  const actions = live.data && (
    <>
      {!live.data.group && (
        <OperationButton class="primary" operation="job.run" input={{ name }}>
          Run now
        </OperationButton>
      )}
      <OperationButton operation={paused ? "job.resume" : "job.pause"} input={{ name }}>
        {paused ? "Resume" : "Pause"}
      </OperationButton>
      <OperationButton operation="job.update" input={{ name }}>
        Edit
      </OperationButton>
      <OperationButton class="danger" operation="job.delete" input={{ name }} onDone={() => navigate(href(["jobs"]))}>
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
