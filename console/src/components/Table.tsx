// A table that renders only the rows in view. Rows are one line high.

import { elementScroll, observeElementOffset, observeElementRect, Virtualizer } from "@tanstack/virtual-core";
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { visible } from "../format";
import { useQuery } from "../router";
import { Empty, safe } from "./layout";

const ROW_PX = 40;
const collator = new Intl.Collator("en", { numeric: true });

export interface Column<T> {
  title: string;
  /** A string goes through `Text`. */
  cell: (row: T) => ComponentChildren;
  sort?: (row: T) => string | number | null | undefined;
  /** The minimum in pixels; 120 by default. */
  width?: number;
  /** Its share of the remaining width; 1 by default. */
  grow?: number;
  right?: boolean;
}

interface Props<T> {
  label: string;
  rows: T[];
  columns: Column<T>[];
  rowKey?: (row: T) => string | number;
  empty?: ComponentChildren;
  /** On a click on the row, or Enter. */
  onOpen?: (row: T) => void;
}

function useVirtual(count: number) {
  const scroller = useRef<HTMLDivElement>(null);
  const [, render] = useState({});
  const options = {
    count,
    overscan: 10,
    getScrollElement: () => scroller.current,
    estimateSize: () => ROW_PX,
    onChange: () => render({}),
    scrollToFn: elementScroll,
    observeElementRect,
    observeElementOffset,
  };
  const [virtualizer] = useState(() => new Virtualizer<HTMLDivElement, Element>(options));
  virtualizer.setOptions(options);
  useLayoutEffect(() => virtualizer._didMount(), []);
  useLayoutEffect(() => virtualizer._willUpdate());
  return { scroller, items: virtualizer.getVirtualItems() };
}

/** `order` is the title of a column, after a minus sign for descending order. */
function sorted<T>(rows: T[], columns: Column<T>[], order: string): T[] {
  const key = columns.find((column) => column.title === order.replace(/^-/, ""))?.sort;
  if (!key) return rows;
  const ascending = rows.toSorted((left, right) => {
    const [a, b] = [key(left) ?? "", key(right) ?? ""];
    return typeof a === "number" && typeof b === "number" ? a - b : collator.compare(String(a), String(b));
  });
  return order.startsWith("-") ? ascending.reverse() : ascending;
}

function Heading<T>({ column: { title, sort, right } }: { column: Column<T> }) {
  const [order, setOrder] = useQuery("sort");
  const direction = order === title ? "ascending" : order === `-${title}` ? "descending" : undefined;
  return (
    <div role="columnheader" class={right ? "right" : undefined} aria-sort={sort && direction}>
      {sort ? (
        <button type="button" onClick={() => setOrder(order === title ? `-${title}` : title)}>
          {title}
        </button>
      ) : (
        safe(title)
      )}
    </div>
  );
}

function Row<T>({ row, index, columns, onOpen }: { row: T; index: number } & Pick<Props<T>, "columns" | "onOpen">) {
  const onKeyDown = (event: KeyboardEvent) => {
    const self = event.currentTarget as HTMLElement;
    const next = { ArrowDown: self.nextElementSibling, ArrowUp: self.previousElementSibling }[event.key];
    if (next) ((onOpen ? next : next.querySelector("a, button")) as HTMLElement | null)?.focus();
    else if (event.key === "Enter" && event.target === self) onOpen?.(row);
    else return;
    event.preventDefault();
  };
  const onClick = (event: MouseEvent) => (event.target as Element).closest("a, button") || onOpen?.(row);
  return (
    <div role="row" aria-rowindex={index + 2} tabIndex={onOpen && 0} onClick={onClick} onKeyDown={onKeyDown}>
      {columns.map(({ cell, right }, at) => {
        const value = cell(row);
        const whole = typeof value === "string" && value.length > 16 ? visible(value.slice(0, 500)) : undefined;
        return (
          <div key={at} role="cell" class={right ? "right" : undefined} title={whole}>
            {safe(value)}
          </div>
        );
      })}
    </div>
  );
}

export function Table<T>({ label, rows, columns, rowKey, empty = "Nothing to show", onOpen }: Props<T>) {
  const [order] = useQuery("sort");
  const shown = useMemo(() => sorted(rows, columns, order), [rows, order]);
  const { scroller, items } = useVirtual(shown.length);
  if (!shown.length) return typeof empty === "string" ? <Empty title={empty} /> : <div>{empty}</div>;
  const style = {
    "--row": `${ROW_PX}px`,
    "--columns": columns.map(({ width = 120, grow = 1 }) => `minmax(${width}px, ${grow}fr)`).join(" "),
    "--width": `${columns.reduce((sum, { width = 120 }) => sum + width, 0)}px`,
  };
  return (
    <div
      class="table"
      ref={scroller}
      style={style}
      role="table"
      aria-label={label}
      aria-rowcount={shown.length + 1}
      tabIndex={0}
    >
      <div role="row" aria-rowindex={1}>
        {columns.map((column, at) => (
          <Heading key={at} column={column} />
        ))}
      </div>
      <div role="rowgroup" style={{ height: `${shown.length * ROW_PX}px`, paddingTop: `${items[0]?.start ?? 0}px` }}>
        {items.map(({ index }) => {
          const row = shown[index] as T;
          return <Row key={rowKey?.(row) ?? index} row={row} index={index} columns={columns} onOpen={onOpen} />;
        })}
      </div>
    </div>
  );
}
