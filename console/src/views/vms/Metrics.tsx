import { type Output, useLive } from "../../api";
import { bytes } from "../../format";
import { bytesPerSecond, type Figure, History, percent, usePeriod } from "../shared";

const FIGURES: Figure<Output<"vm.usage">["points"][number]>[] = [
  { title: "CPU", lines: { "Of one core": (it) => it.cpu_percent }, format: percent },
  { title: "Memory", lines: { "With hypervisor": (it) => it.memory_bytes }, format: bytes },
  {
    title: "Disk",
    lines: { Read: (it) => it.read_bytes_per_s, Written: (it) => it.written_bytes_per_s },
    format: bytesPerSecond,
  },
];

export function Metrics({ name }: { name: string }) {
  const [period, everyMs] = usePeriod();
  return <History live={useLive("vm.usage", { name, period }, everyMs)} figures={FIGURES} />;
}
