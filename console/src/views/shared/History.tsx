// Charts of the last hour, day or week.

import type { Live } from "../../api";
import { Card, Chart, Loaded } from "../../components";
import { bytes, count } from "../../format";
import { useQuery } from "../../router";
import { Choice } from "./controls";
import { Missing } from "./parts";

const EVERY_MS = { hour: 5000, day: 60_000, week: 60_000 };
type Period = keyof typeof EVERY_MS;

export const percent = (value: number) => `${count(value)}%`;
export const perSecond = (value: number) => `${count(value < 10 ? value : Math.round(value))}/s`;
export const bytesPerSecond = (value: number) => `${bytes(value)}/s`;

export interface Figure<P> {
  title: string;
  lines: Record<string, (point: P) => number | null | undefined>;
  format?: (value: number) => string;
  /** Makes one value of those of several nodes; by default their sum. */
  combine?: (...values: number[]) => number;
}

/** The period in the link, and how often to load it. */
export function usePeriod(): [Period, number] {
  const [wanted] = useQuery("period");
  const period = wanted === "day" || wanted === "week" ? wanted : "hour";
  return [period, EVERY_MS[period]];
}

function series<P>({ lines, combine = (...values) => values.reduce((sum, it) => sum + it) }: Figure<P>, steps: P[][]) {
  const line = (value: Figure<P>["lines"][string]) =>
    steps.map((points) => {
      const known = points.flatMap((point) => value(point) ?? []).map(Number);
      return known.length ? combine(...known) : null;
    });
  return Object.fromEntries(Object.entries(lines).map(([name, value]) => [name, line(value)]));
}

interface Props<P> {
  live: Live<{ times_ms: number[]; points: P[]; notes: string[] }>;
  figures: Figure<P>[];
  only?: (point: P) => boolean;
}

export function History<P extends { time_ms: number }>({ live, figures, only = () => true }: Props<P>) {
  const [period] = usePeriod();
  const [, setPeriod] = useQuery("period", "hour");
  return (
    <>
      <div class="toolbar">
        <span class="muted">The last</span>
        <Choice label="Period" options={Object.keys(EVERY_MS)} value={period} onChange={setPeriod} />
      </div>
      <Loaded live={live}>
        {({ times_ms, points, notes }) => {
          const steps = new Map(times_ms.map((time) => [time, [] as P[]]));
          for (const point of points.filter(only)) steps.get(point.time_ms)?.push(point);
          return (
            <>
              <Missing reasons={notes} />
              <div class="charts">
                {figures.map((it) => (
                  <Card key={it.title} title={it.title}>
                    <Chart
                      label={`${it.title} over the last ${period}`}
                      times={times_ms}
                      series={series(it, [...steps.values()])}
                      format={it.format}
                    />
                  </Card>
                ))}
              </div>
            </>
          );
        }}
      </Loaded>
    </>
  );
}
