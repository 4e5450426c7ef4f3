// The last output of an app's replicas. It is polled, because a followed stream is not ordered by time.

import { collect, useLoad } from "../../api";
import { Filter } from "../../components";
import { plural } from "../../format";
import { useQuery } from "../../router";
import { Select } from "../shared";
import { LogLines } from "../shared/LogLines";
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

  return (
    <>
      <div class="toolbar">
        <Filter label="Filter by replica or text" />
        <Select label="Replicas" name="replicas" options={SOURCES} />
        <span class="muted">The last {plural(tail, "line")} of each</span>
      </div>
      <LogLines live={live} source={(it) => it.replica} />
    </>
  );
}
