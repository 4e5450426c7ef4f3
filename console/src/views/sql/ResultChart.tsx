// The first column is the axis: times give lines, and anything else bars. Each later column of numbers is a series.

import { Card, Chart, Empty, Text } from "../../components";
import { type Columns, isNumber, type Row } from "./query";

const SERIES_MAX = 4;
const BARS_MAX = 100;

const amount = (text?: string | null) => (text != null && Number.isFinite(Number(text)) ? Number(text) : null);

function Bars({ rows, at }: { rows: Row[]; at: number }) {
  const values = rows.map((row) => amount(row[at]) ?? 0);
  const low = Math.min(0, ...values);
  const span = Math.max(0, ...values) - low || 1;
  const percent = (value: number) => `${(100 * value) / span}%`;
  return (
    <ul class="bars">
      {values.map((value, index) => (
        <li key={index}>
          <Text value={rows[index]?.[0] ?? "NULL"} max={100} />
          <i style={{ width: percent(Math.abs(value)), marginLeft: percent(Math.min(0, value) - low) }} />
          <Text value={rows[index]?.[at] ?? "NULL"} />
        </li>
      ))}
    </ul>
  );
}

export function ResultChart({ columns, rows }: { columns: Columns; rows: Row[] }) {
  const series = [...columns.entries()].filter(([at, it]) => at > 0 && isNumber(it)).slice(0, SERIES_MAX);
  if (!series.length) return <Empty title="Nothing to draw">Select a label or a time first, and then numbers.</Empty>;
  if (!["timestamp", "date"].includes(columns[0]?.type ?? ""))
    return (
      <>
        {series.map(([at, { name }]) => (
          <Card key={at} title={rows.length > BARS_MAX ? `${name}, first ${BARS_MAX} rows` : name}>
            <Bars rows={rows.slice(0, BARS_MAX)} at={at} />
          </Card>
        ))}
      </>
    );
  const time = (row: Row) => Date.parse(row[0] ?? "");
  const points = rows.filter((row) => !Number.isNaN(time(row))).sort((a, b) => time(a) - time(b));
  const lines = Object.fromEntries(series.map(([at, { name }]) => [name, points.map((row) => amount(row[at]))]));
  return (
    <Card title="Over time">
      <Chart label="Result over time" times={points.map(time)} series={lines} />
    </Card>
  );
}
