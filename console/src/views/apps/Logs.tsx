// The last output of an app's replicas. It is polled, because a followed stream is not ordered by time.

import { collect, useLoad } from "../../api";
import { Empty, Filter, Loaded, Text, useFilter } from "../../components";
import { plural, time } from "../../format";
import { useQuery } from "../../router";
import { Select } from "../shared";
import type { Inspected } from "./App";

const LINES_PER_REPLICA_MAX = 200;
/** Shared by the current replicas. */
const LINES_MAX = 1000;
const DEADLINE_MS = 8000;
const SOURCES = [
  ["current", "Current replicas"],
  ["all", "Also recently removed replicas"],
];

export function Logs({ app: { name, vms } }: { app: Inspected }) {
  const [source] = useQuery("replicas");
  const tail = Math.min(LINES_PER_REPLICA_MAX, Math.ceil(LINES_MAX / vms.length));
  const input = { name, tail, previous: source === "all" };
  const live = useLoad((signal) => collect("app.logs", input, { signal, deadlineMs: DEADLINE_MS }), [input]);
  const lines = useFilter(live.data, (it) => `${it.replica} ${it.line}`);
  return (
    <>
      <div class="toolbar">
        <Filter label="Filter by replica or text" />
        <Select label="Replicas" name="replicas" options={SOURCES} />
        <span class="muted">The last {plural(tail, "line")} of each</span>
      </div>
      <Loaded live={live}>
        {(all) =>
          lines.length ? (
            <div class="app-log mono" role="log" aria-label="Output" aria-live="off" tabIndex={0}>
              <div>
                {lines.map((it) => (
                  <p key={`${it.replica} ${it.offset}`}>
                    <span class="muted">
                      {time(it.timestamp_ms)} <Text value={it.replica} />
                    </span>{" "}
                    <Text value={it.line} multiline />
                  </p>
                ))}
              </div>
            </div>
          ) : (
            <Empty title={all.length ? "No lines match the filter" : "No output"} />
          )
        }
      </Loaded>
    </>
  );
}
