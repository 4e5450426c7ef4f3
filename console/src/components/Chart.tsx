import { useLayoutEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { count, time } from "../format";
import { useStore } from "../store";
import { theme } from "../theme";
import { Text } from "./Text";

const HEIGHT_PX = 170;
const SPAN_MIN_MS = 60_000;
const COLORS = ["#6d6af8", "#0d9488", "#d97706", "#db2777"];

interface Props {
  label: string;
  /** In milliseconds since the epoch, ascending. */
  times: number[];
  /** Null is a gap. */
  series: Record<string, (number | null)[]>;
  format?: (value: number) => string;
}

function tickText(at: number, stepMs: number): string {
  const text = time(at);
  return text.endsWith("00:00:00") ? text.slice(5, 10) : text.slice(11, stepMs < 60_000 ? 19 : 16);
}

/** The points that no line leads to. */
function lonePoints({ data }: uPlot, line: number): number[] {
  const values = [...(data[line] ?? [])];
  return [...values.keys()].filter((at) => values[at] != null && values[at - 1] == null && values[at + 1] == null);
}

function options(element: HTMLElement, lines: number, format: (value: number) => string): uPlot.Options {
  const { color, borderColor } = getComputedStyle(element);
  const axis = { stroke: color, font: "11px system-ui, sans-serif", ticks: { show: false } };
  const line = (stroke: string, index: number) => ({
    stroke,
    fill: `${stroke}18`,
    width: 2,
    dash: index ? [6, 2 * index] : [],
    points: { show: false, filter: lonePoints },
  });
  return {
    width: element.clientWidth,
    height: HEIGHT_PX,
    ms: 1,
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    scales: {
      x: {
        range: ({ data: [times] }) => {
          const last = times[times.length - 1] ?? Date.now();
          return [Math.min(times[0] ?? last, last - SPAN_MIN_MS), last];
        },
      },
      y: { range: (_, min, max) => [Math.min(0, (min ?? 0) * 1.1), Math.max(4, (max ?? 0) * 1.1)] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 80,
        grid: { show: false },
        values: (_, ticks) => ticks.map((at) => tickText(at, (ticks[1] ?? 0) - (ticks[0] ?? 0))),
      },
      {
        ...axis,
        size: 76,
        // Round numbers of KiB and MiB.
        ...(format(1024).includes("KiB") && { incrs: Array.from({ length: 50 }, (_, power) => 2 ** power) }),
        grid: { stroke: borderColor, width: 1 },
        values: (_, ticks) => ticks.map((it) => format(it)),
      },
    ],
    series: [{}, ...COLORS.slice(0, lines).map(line)],
  };
}

/** Up to four lines over time. The legend has the values under the pointer, or else the latest. */
export function Chart({ label, times, series, format = count }: Props) {
  const element = useRef<HTMLDivElement>(null);
  const [plot, setPlot] = useState<uPlot>();
  const [pointed, setPointed] = useState<number | null>();
  const lines = Object.entries(series);
  const data: uPlot.AlignedData = [times, ...Object.values(series)];
  useLayoutEffect(() => {
    const parent = element.current as HTMLElement;
    const hooks = { setCursor: [(it: uPlot) => setPointed(it.cursor.idx)] };
    const created = new uPlot({ ...options(parent, lines.length, format), hooks }, data, parent);
    const observer = new ResizeObserver(() => created.setSize({ width: parent.clientWidth, height: HEIGHT_PX }));
    observer.observe(parent);
    setPlot(created);
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [useStore(theme), lines.length]);
  useLayoutEffect(() => plot?.setData(data), [times, series]);
  return (
    <div>
      <div class="legend">
        {lines.map(([name, values], index) => {
          const value = values.at(pointed ?? -1);
          return (
            <span key={name}>
              <i style={{ background: COLORS[index] }} />
              <Text value={name} /> <strong>{value == null ? "–" : format(value)}</strong>
            </span>
          );
        })}
      </div>
      <div class="chart" ref={element} role="img" aria-label={label} />
    </div>
  );
}
