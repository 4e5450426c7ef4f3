import { type Output, useLive } from "../../api";
import { bytes, visible } from "../../format";
import { useQuery } from "../../router";
import { type Figure, History, perSecond, Select, usePeriod } from "../shared";

const FIGURES: Figure<Output<"beam.history">["points"][number]>[] = [
  {
    title: "Memory",
    lines: {
      Total: (it) => it.memory.total_bytes,
      Processes: (it) => it.memory.processes_bytes,
      Binaries: (it) => it.memory.binary_bytes,
      ETS: (it) => it.memory.ets_bytes,
    },
    format: bytes,
  },
  { title: "Work", lines: { Reductions: (it) => it.reductions_per_s }, format: perSecond },
  { title: "Processes and ports", lines: { Processes: (it) => it.processes, Ports: (it) => it.ports } },
  {
    title: "Longest queues",
    lines: { Messages: (it) => it.queue_max, "Run queue": (it) => it.run_queue },
    combine: Math.max,
  },
];

export function Charts({ cluster }: { cluster: string }) {
  const [period, everyMs] = usePeriod();
  const [node] = useQuery("node");
  const live = useLive("beam.history", { cluster, period }, everyMs);
  const nodes = [...new Set(live.data?.points.map((it) => it.node))].map((name) => [name, visible(name)]);
  return (
    <>
      <div class="toolbar">
        <Select label="Node" name="node" options={[["", "All nodes"], ...nodes]} />
      </div>
      <History live={live} figures={FIGURES} only={(it) => !node || it.node === node} />
    </>
  );
}
