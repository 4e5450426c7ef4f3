import { ApiError, type Output, stream } from "../../api";
import { Store } from "../../store";

type Item = Output<"sql.query">;
export type Columns = NonNullable<Item["columns"]>;
export type Row = (string | null)[];

const ROWS_MAX = 10_000;
const CHARACTERS_MAX = 50_000_000;

export const isNumber = (column: Columns[number]) => ["bigint", "double", "numeric"].includes(column.type);

export interface Outcome extends Omit<Item, "rows"> {
  rows: Row[];
  running?: boolean;
  error?: ApiError;
  tookMs?: number;
}

/** The last query of a view. */
export class Query extends Store<Outcome> {
  private current = new AbortController();

  constructor() {
    super({ rows: [] });
  }

  stop(error?: ApiError) {
    this.current.abort();
    this.set({ ...this.value, running: false, error });
  }

  async run(query: string) {
    this.current.abort();
    this.current = new AbortController();
    const { signal } = this.current;
    const began = Date.now();
    let characters = 0;
    this.set({ rows: [], running: true, tookMs: 0 });
    try {
      for await (const item of stream(
        "sql.query",
        { query, limit: ROWS_MAX, as_text: true, progress: true },
        { signal },
      )) {
        if (signal.aborted) return;
        const rows = (item.rows ?? []) as Row[];
        this.set({ ...this.value, ...item, rows: [...this.value.rows, ...rows], tookMs: Date.now() - began });
        characters += rows.join().length;
        if (characters > CHARACTERS_MAX)
          throw new ApiError("too_large", "the result is too large for a browser", "run it with `muster sql`");
      }
      if (!signal.aborted) this.stop();
    } catch (cause) {
      if (!signal.aborted) this.stop(ApiError.from(cause));
    }
  }
}
