// Choices in place of free text, and amounts with their units.

import { useState } from "preact/hooks";
import { useLoad } from "../../api";
import { visible } from "../../format";
import { quote } from "../commands";
import type { ControlProps } from "./layout";

/** Values with their titles. */
export type Options = [string, string][];
type Source = Options | (() => Promise<Options>);

const typed = (event: Event) => (event.currentTarget as HTMLInputElement).value;

const asOptions = (options: Options) =>
  options.map(([value, title]) => (
    <option key={value} value={value}>
      {visible(title)}
    </option>
  ));

const useOptions = (source: Source) => {
  const live = useLoad(async () => (Array.isArray(source) ? source : source()), [], Infinity);
  return { options: Array.isArray(source) ? source : (live.data ?? []), failed: !live.data && live.error };
};

/** One of some values. If they cannot be loaded, the value is typed. */
export function choice(source: Source, none?: string) {
  return function Choice({ attributes, text, onText }: ControlProps) {
    const { options, failed } = useOptions(source);
    const shared = { ...attributes, value: text, onInput: (event: Event) => onText(typed(event)) };
    if (failed) return <input {...shared} />;
    const all: Options = none ? [["", none], ...options] : [...options];
    if (!all.some(([value]) => value === text)) all.push([text, text]);
    return <select {...shared}>{asOptions(all)}</select>;
  };
}

/** Any text, with suggestions. */
export function suggested(source: Source, placeholder: string) {
  return function Suggested({ attributes, text, onText }: ControlProps) {
    const list = `${attributes.id}-options`;
    return (
      <>
        <input
          {...attributes}
          list={list}
          value={text}
          placeholder={placeholder}
          autocomplete="off"
          onInput={(it) => onText(typed(it))}
        />
        <datalist id={list}>{asOptions(useOptions(source).options)}</datalist>
      </>
    );
  };
}

/** One entry on each line. A choice adds a line. */
export function entries(placeholder: string, source: Source = []) {
  return function Entries({ attributes, label, text, onText }: ControlProps) {
    const { options } = useOptions(source);
    const rows = Math.min(8, text.split("\n").length);
    return (
      <div class="pair">
        <textarea
          {...attributes}
          rows={rows}
          value={text}
          placeholder={placeholder}
          spellcheck={false}
          onInput={(it) => onText(typed(it))}
        />
        {options.length > 0 && (
          <select aria-label={`Add to ${label}`} value="" onInput={(it) => onText(`${text}\n${typed(it)}`.trim())}>
            {asOptions([["", "Add…"], ...options])}
          </select>
        )}
      </div>
    );
  };
}

export function whole(min: number, placeholder = "") {
  return ({ attributes, text, onText }: ControlProps) => (
    <input
      {...attributes}
      type="number"
      min={min}
      value={text}
      placeholder={placeholder}
      onInput={(it) => onText(typed(it))}
    />
  );
}

/** Keeps a control's own form of the text for as long as nothing else changes the text. */
function useOwnForm<T>(
  { text, onText }: ControlProps,
  read: (text: string) => T,
  write: (form: T) => string,
): [T, (form: T) => void] {
  const [own, setOwn] = useState<T>();
  const change = (form: T) => {
    setOwn(form);
    onText(write(form));
  };
  return [own !== undefined && write(own) === text ? own : read(text), change];
}

/** A number with a unit. `units` are multiples of the field's own unit, smallest first; `unlimited` is the name of -1. */
export function amount(units: Record<string, number>, usual: string, placeholder: string, unlimited?: string) {
  const read = (text: string) => {
    if (unlimited && text === "-1") return { number: "", unit: unlimited };
    const fitting =
      Number(text) > 0 ? Object.entries(units).findLast(([, size]) => Number(text) % size === 0) : undefined;
    const [unit, size = 1] = fitting ?? [usual, units[usual]];
    return { number: text && String(Number(text) / size), unit };
  };
  const write = ({ number, unit }: ReturnType<typeof read>) =>
    unit === unlimited ? "-1" : number && String(Math.round(Number(number) * (units[unit] ?? 1)));
  const names: Options = [...Object.keys(units), ...(unlimited ? [unlimited] : [])].map((name) => [name, name]);
  return function Amount(props: ControlProps) {
    const [form, setForm] = useOwnForm(props, read, write);
    const endless = form.unit === unlimited;
    return (
      <div class="pair">
        <input
          {...props.attributes}
          type="number"
          min={0}
          step="any"
          disabled={endless}
          value={endless ? "" : form.number}
          placeholder={endless ? "" : placeholder}
          onInput={(it) => setForm({ ...form, number: typed(it) })}
        />
        <select
          aria-label={`Unit of ${props.label}`}
          value={form.unit}
          onInput={(it) => setForm({ ...form, unit: typed(it) })}
        >
          {asOptions(names)}
        </select>
      </div>
    );
  };
}

const ROLES: Options = [
  ["", "No new role"],
  ["viewer", "Viewer: sees everything"],
  ["operator", "Operator: changes workloads and data"],
  ["admin", "Admin: also nodes and users"],
];

export function Role({ attributes, text, onText }: ControlProps) {
  const [role = "", prefix = ""] = text.split(/:(.*)/);
  const set = (role: string, prefix: string) => onText(role && prefix ? `${role}:${prefix}` : role);
  return (
    <div class="pair">
      <select {...attributes} value={role} onInput={(it) => set(typed(it), prefix)}>
        {asOptions(ROLES)}
      </select>
      <input
        aria-label="Only names that begin with"
        placeholder="Only names like shop-"
        disabled={!role}
        value={prefix}
        onInput={(it) => set(role, typed(it))}
      />
    </div>
  );
}

const QUOTED = /'([^']*)'|"((?:[^"\\]|\\.)*)"|\\(.)/gs;
const WORD = new RegExp(`(?:${QUOTED.source}|\\S)+`, "gs");

/** A command as a shell reads it, with quotes but without expansions. */
export function Command(props: ControlProps) {
  const quoted = (word: string) => (quote(word) === word ? word : `'${word.replaceAll("'", "'\\''")}'`);
  const read = (text: string) =>
    (/^\[\n +"/.test(text) ? JSON.parse(text) : text.split("\n").filter(Boolean)).map(quoted).join(" ");
  const write = (line: string) => {
    const words = line
      .match(WORD)
      ?.map((word) =>
        word.replace(QUOTED, (_, single, double, escaped) => single ?? escaped ?? double.replace(/\\(["\\$`])/g, "$1")),
      );
    return words ? JSON.stringify(words, null, 2) : "";
  };
  const [line, setLine] = useOwnForm<string>(props, read, write);
  const onInput = (event: Event) => {
    const isOpen = /['"]/.test(typed(event).replace(QUOTED, ""));
    (event.currentTarget as HTMLTextAreaElement).setCustomValidity(isOpen ? "A quote is not closed" : "");
    setLine(typed(event));
  };
  return (
    <textarea
      {...props.attributes}
      rows={Math.min(8, line.split("\n").length)}
      value={line}
      placeholder="The image's own"
      spellcheck={false}
      onInput={onInput}
    />
  );
}
