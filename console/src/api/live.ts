// Data that stays current: it is loaded again after every event and change, and at intervals while the tab is visible.

import { useEffect, useState } from "preact/hooks";
import { Store } from "../store";
import { call, type Input, type Operation, type Output } from "./client";
import { connection, events } from "./connection";
import { ApiError } from "./error";
import { toJson } from "./json";
import { pause } from "./pause";

const INTERVAL_MS = 3000;
/** The least time between two loads, however many events arrive. */
const GAP_MS = 400;
const DEADLINE_MS = 8000;
/** After these, earlier data is wrong rather than old. */
const FINAL = ["not_found", "permission_denied", "unauthenticated"];

export interface Live<T> {
  /** The last answer. It stays while later loads fail. */
  data?: T;
  error?: ApiError;
  loadedAt?: number;
  everyMs: number;
}

const changes = new Store(0);

/** Loads all live data again. */
export const refresh = () => changes.set(changes.value + 1);
events.subscribe(refresh);
connection.subscribe(refresh);
document.addEventListener("visibilitychange", refresh);

async function repeat(load: () => Promise<void>, everyMs: number, signal: AbortSignal) {
  for (let first = true; !signal.aborted; first = false) {
    const changed = new AbortController();
    const unsubscribe = changes.subscribe(() => changed.abort());
    const began = performance.now();
    if (first || !document.hidden) await load();
    // A cluster that answers slowly is busy, and it is often then that events come in floods.
    const gap = Math.max(GAP_MS, Math.min(performance.now() - began, everyMs));
    await pause(gap, signal);
    await pause(Math.min(everyMs - gap, 2 ** 30), AbortSignal.any([signal, changed.signal]));
    unsubscribe();
  }
}

/** Keeps the result of `load` current. It starts afresh when `inputs` change, and does nothing while they are null. */
export function useLoad<T>(
  load: (signal: AbortSignal) => Promise<T>,
  inputs: unknown[] | null,
  everyMs = INTERVAL_MS,
): Live<T> {
  const key = toJson(inputs);
  const [state, setState] = useState<Partial<Live<T>> & { key?: string }>({});
  useEffect(() => {
    if (!inputs) return;
    const stop = new AbortController();
    let last = {};
    const once = async () => {
      try {
        last = { data: await load(stop.signal), loadedAt: Date.now() };
      } catch (cause) {
        const error = ApiError.from(cause);
        last = FINAL.includes(error.code) ? { error } : { ...last, error };
      }
      if (!stop.signal.aborted) setState({ ...last, key });
    };
    repeat(once, everyMs, stop.signal);
    return () => stop.abort();
  }, [key, everyMs]);
  return { ...(state.key === key && state), everyMs };
}

/** The current output of an operation; nothing while `input` is null. */
export function useLive<O extends Operation>(name: O, input: Input<O> | null, everyMs?: number): Live<Output<O>> {
  const load = (signal: AbortSignal) => call(name, input as Input<O>, { signal, deadlineMs: DEADLINE_MS });
  return useLoad(load, input && [name, input], everyMs);
}
