// Loads what a form is about to change.

import { useEffect, useState } from "preact/hooks";
import { ApiError, pause } from "../api";
import type { Spec, Values } from "../api/catalog";
import { type Draft, toDraft, toInput } from "./draft";
import type { Editor } from "./editors";

/** A name that is being typed is looked up after this pause. */
const TYPING_MS = 250;

interface Current {
  /** Missing until it is known. */
  draft?: Draft;
  error?: ApiError;
}

/** It is loaded again only when `version` changes: the user's changes are relative to what they saw. */
export function useCurrent(spec: Spec, editor: Editor | undefined, name: string, version: unknown): Current {
  const [state, setState] = useState<Current & { name?: string }>({});
  const [firstName] = useState(name);
  const load = name || !spec.fields.name ? editor?.load : undefined;
  useEffect(() => {
    if (!load) return;
    const stop = new AbortController();
    const fetch = async (): Promise<Current> => {
      if (name !== firstName) await pause(TYPING_MS, stop.signal);
      stop.signal.throwIfAborted();
      const known = Object.entries(await load(name)).filter(([field, value]) => spec.fields[field] && value !== false);
      return { draft: toDraft(spec, Object.fromEntries(known)) };
    };
    fetch()
      .catch((cause) => ({ error: ApiError.from(cause) }))
      .then((found) => stop.signal.aborted || setState({ ...found, name }));
    return () => stop.abort();
  }, [name, version]);
  if (!load) return { draft: {} };
  return state.name === name ? state : {};
}

/** The input for a form that began with `before`. */
export function toChange(
  spec: Spec,
  editor: Editor | undefined,
  before: Draft,
  after: Draft,
): { input: Values; error?: ApiError } {
  const whole = toInput(spec, after);
  if (!editor?.input || whole.error) return whole;
  const changed = Object.keys(after).filter((field) => after[field] !== (before[field] ?? ""));
  try {
    return { input: editor.input(toInput(spec, before).input, whole.input, changed) };
  } catch (cause) {
    return { input: {}, error: ApiError.from(cause) };
  }
}
