import { useLayoutEffect, useState } from "preact/hooks";
import { type Column, Dialog, Empty, Page, Prose, Table, Text } from "../../components";
import { count, plural } from "../../format";
import { useQuery } from "../../router";
import { useStore } from "../../store";
import { Choice } from "../shared";
import { type Columns, isNumber, type Outcome, Query, type Row } from "./query";
import { ResultChart } from "./ResultChart";
import "./sql.css";

const NULL = <em class="muted">null</em>;

function ResultTable({ columns, rows }: { columns: Columns; rows: Row[] }) {
  const [opened, setOpened] = useState<Row>();
  const shown = columns.map((column, at): Column<Row> => {
    const longest = Math.max(column.name.length, ...rows.slice(0, 100).map((row) => row[at]?.length ?? 4));
    return {
      title: column.name,
      cell: (row) => row[at] ?? NULL,
      width: 32 + 9 * Math.min(longest, 50),
      right: isNumber(column),
    };
  });
  return (
    <>
      <Table label="Result" rows={rows} columns={shown} empty={<Empty title="No rows" />} onOpen={setOpened} />
      {opened && (
        <Dialog title="Row" onClose={() => setOpened(undefined)}>
          <dl class="facts">
            {columns.map(({ name }, at) => (
              <div key={at}>
                <dt>
                  <Text value={name} />
                </dt>
                <dd>{opened[at] == null ? NULL : <Text value={opened[at]} multiline />}</dd>
              </div>
            ))}
          </dl>
        </Dialog>
      )}
    </>
  );
}

function status({ running, progress, summary, error, rows, tookMs }: Outcome): string {
  if (summary) return `${summary.truncated ? "The first " : ""}${plural(rows.length, "row")} in ${count(tookMs)} ms`;
  if (running) return progress?.total ? `Read ${count(progress.read)} of ${count(progress.total)}` : "Running…";
  return tookMs == null || (error && !rows.length) ? "" : "Stopped: the result is incomplete";
}

/** A link holds the text of a query, but opening it runs nothing. */
export function Sql() {
  const [linked, setLinked] = useQuery("query", "show tables");
  const [view, setView] = useQuery("view", "Table");
  const [text, setText] = useState(linked);
  const [query] = useState(() => new Query());
  const outcome = useStore(query);
  const { columns, rows, running, progress, summary } = outcome;
  useLayoutEffect(() => setText(linked), [linked]);
  useLayoutEffect(() => () => query.stop(), []);
  const run = (event: Event) => {
    event.preventDefault();
    setLinked(text);
    query.run(text);
  };
  const Result = view === "Chart" ? ResultChart : ResultTable;
  return (
    <Page title="SQL">
      <form class="stack sql" onSubmit={run}>
        <textarea
          class="mono"
          aria-label="Query"
          rows={5}
          required
          spellcheck={false}
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
          onKeyDown={(event) => event.key === "Enter" && (event.ctrlKey || event.metaKey) && run(event)}
        />
        <div class="toolbar">
          <button type="submit" class="primary" title="Ctrl-Enter">
            Run
          </button>
          {running && (
            <button type="button" onClick={() => query.stop()}>
              Stop
            </button>
          )}
          {running && !!progress?.total && <progress aria-label="Read" value={progress.read} max={progress.total} />}
          <span class="muted" role={running ? undefined : "status"}>
            {status(outcome)}
          </span>
          <div class="actions">
            <Choice label="View" options={["Table", "Chart"]} value={view} onChange={setView} />
          </div>
        </div>
        {outcome.error && (
          <div class="notice bad" role="alert">
            <p class="mono">
              <Text value={outcome.error.message} multiline />
            </p>
            {outcome.error.hint && (
              <p>
                <Prose text={outcome.error.hint} />
              </p>
            )}
          </div>
        )}
      </form>
      {summary?.warnings.map((warning) => (
        <p key={warning} class="notice warn">
          <Prose text={warning} />
        </p>
      ))}
      {columns && <Result columns={columns} rows={rows} />}
      {outcome.tookMs == null && (
        <Empty title="Every topic is a table">
          <Prose text="Try `describe TOPIC`, `select * from latest(TOPIC)` or `select * from search(TOPIC, 'words')`." />
        </Empty>
      )}
    </Page>
  );
}
