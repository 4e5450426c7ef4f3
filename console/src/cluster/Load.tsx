import { type Output, useLive } from "../api";
import { bytes } from "../format";
import { bytesPerSecond, type Figure, History, percent, perSecond, usePeriod } from "../views/shared";

const figures = (cpu: string): Figure<Output<"node.history">["points"][number]>[] => [
  { title: "Records", lines: { Written: (it) => it.records_per_s }, format: perSecond },
  {
    title: "Network",
    lines: { In: (it) => it.received_bytes_per_s, Out: (it) => it.sent_bytes_per_s },
    format: bytesPerSecond,
  },
  { title: "CPU", lines: { [cpu]: (it) => it.cpu_percent }, format: percent },
  { title: "Memory", lines: { Used: (it) => it.memory_used_bytes }, format: bytes },
  { title: "Disk", lines: { Used: (it) => it.disk_used_bytes }, format: bytes },
  { title: "Free space", lines: { Least: (it) => it.disk_free_bytes }, format: bytes },
];

/** The load of one node over time, or that of all nodes together. */
export function Load({ node, waits }: { node?: string; waits?: boolean }) {
  const [period, everyMs] = usePeriod();
  return (
    <History
      live={useLive("node.history", waits ? null : { node, period, total: true }, everyMs)}
      figures={figures(node ? "Of all cores" : "Busiest node")}
    />
  );
}
