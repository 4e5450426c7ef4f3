import type { ComponentChildren } from "preact";
import type { Live } from "../../api";
import { type Column, Filter, Loaded, Page, Table, useFilter } from "../../components";
import { NoRows } from "./parts";

interface Props<T> {
  title: string;
  live: Live<unknown>;
  rows?: T[];
  columns: Column<T>[];
  /** How to get the first one. */
  hint: string;
  actions?: ComponentChildren;
}

/** A page with one table of named objects. */
export function ListPage<T extends { name: string }>({ title, live, rows, columns, hint, actions }: Props<T>) {
  const what = title.toLowerCase();
  const shown = useFilter(rows, (it) => it.name);
  return (
    <Page title={title} actions={actions}>
      <Filter label={`Filter ${what}`} />
      <Loaded live={live}>
        {() => (
          <Table
            label={title}
            rows={shown}
            columns={columns}
            rowKey={(it) => it.name}
            empty={<NoRows what={what} hint={hint} />}
          />
        )}
      </Loaded>
    </Page>
  );
}
