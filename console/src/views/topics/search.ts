// A search is a series of short calls. Stopping it means not making the next one, so nothing runs on in the cluster.

import { ApiError, call, type Input, type Output } from "../../api";
import { Store } from "../../store";

export type Page = Output<"topic.search">;
export type Message = Page["records"][number];

export const place = (message: Message) => `${message.partition}-${message.offset}`;

export const PAGE = { limit: 100, preview_bytes: 1024, search_ms: 500 };
/** Beyond this, the messages that were found first are dropped. */
const MESSAGES_MAX = 10_000;
/** After this long, the user has to ask for more. */
const RUN_MS_MAX = 60_000;

export interface Progress {
  /** All pages so far, as one. */
  found?: Page;
  running?: boolean;
  error?: ApiError;
  loadedAt?: number;
}

export class Search extends Store<Progress> {
  private run = new AbortController();

  constructor(private input: Input<"topic.search">) {
    super({});
  }

  /** Keeps showing what was found. */
  stop(progress: Progress = this.value) {
    this.run.abort();
    this.set({ ...progress, running: false });
  }

  /** Goes on until it has `wanted` more messages. */
  async more(wanted: number, progress: Progress = this.value) {
    this.run.abort();
    this.run = new AbortController();
    const [{ signal }, until] = [this.run, Date.now() + RUN_MS_MAX];
    this.set({ ...progress, running: true, error: undefined });
    try {
      for (let limit = wanted; this.value.running;) {
        const { found, loadedAt = Date.now() } = this.value;
        const page = await call("topic.search", { ...this.input, ...PAGE, limit, cursor: found?.next }, { signal });
        if (signal.aborted) return;
        limit -= page.records.length;
        // Ranks shift while messages arrive.
        const shown = new Set(found?.records.map(place));
        const records = [...(found?.records ?? []), ...page.records.filter((it) => !shown.has(place(it)))].slice(
          -MESSAGES_MAX,
        );
        const running = limit > 0 && page.remaining > 0 && Date.now() < until;
        // Each page of a ranked search comes from the whole topic.
        const searched = page.searched + (page.words ? 0 : (found?.searched ?? 0));
        this.set({ found: { ...page, records, searched }, loadedAt, running });
      }
    } catch (cause) {
      if (!signal.aborted) this.stop({ ...this.value, error: ApiError.from(cause) });
    }
  }
}

/** Local times and ages such as `15m` as the API wants them. Anything else is left for it to judge. */
export function position(text: string): string {
  const [, number, unit] = /^(\d{1,5}) ?([smhd])(?: ago)?$/.exec(text) ?? [];
  const seconds = Number(number) * ({ s: 1, m: 60, h: 3600, d: 86_400 }[unit ?? ""] ?? Number.NaN);
  const [, day, clock = "00:00"] = /^(\d{4}-\d\d-\d\d)(?:[ T]([\d:.]+))?$/.exec(text) ?? [];
  const moment = new Date(day ? `${day}T${clock}` : Date.now() - seconds * 1000);
  return Number.isNaN(moment.getTime()) ? text.replaceAll(",", "") : moment.toISOString();
}
