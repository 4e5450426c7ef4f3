// How a dialog for people arranges the fields of its operation.

import type { ComponentType } from "preact";
import type { Draft } from "../draft";

/** A control edits the text of one field. */
export interface ControlProps {
  /** For its first input, which the label names. */
  attributes: { id: string; name: string; "aria-describedby": string; "aria-invalid": boolean };
  label: string;
  text: string;
  onText: (text: string) => void;
}

export interface Look {
  label?: string;
  help?: string;
  control?: ComponentType<ControlProps>;
}

export interface Layout {
  title: string;
  intro: string;
  submit: string;
  /** The fields that are shown at once. `config:KEY` is one line of the field `config`. */
  main: string[];
  /** The others, folded away under these titles. The rest comes under "More options". */
  folded?: Record<string, RegExp>;
  hidden?: string[];
  looks: Record<string, Look>;
  /** Values to begin with. */
  preset?: Draft;
}

const lines = (text = "") => text.split("\n").filter(Boolean);

export function textOf(draft: Draft, name: string): string {
  const [field = "", key] = name.split(":");
  if (!key) return draft[field] ?? "";
  return (
    lines(draft[field])
      .find((line) => line.startsWith(`${key}=`))
      ?.slice(key.length + 1) ?? ""
  );
}

/** The part of the draft that changes. */
export function withText(draft: Draft, name: string, text: string): Draft {
  const [field = "", key] = name.split(":");
  if (!key) return { [field]: text };
  const others = lines(draft[field]).filter((line) => !line.startsWith(`${key}=`));
  return { [field]: [...others, ...(text ? [`${key}=${text}`] : [])].join("\n") };
}
