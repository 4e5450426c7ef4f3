// Between an operation's input and the texts in its form.

import { ApiError, parseJson, toJson } from "../api";
import type { Schema, Spec, Values } from "../api/catalog";
import { texts } from "../api/http";
import { parseNumber } from "../api/json";

/** The text of each field. Lists and maps have one entry per line. */
export type Draft = Record<string, string>;

const options = (schema: Schema) => schema.oneOf ?? schema.anyOf ?? [];

export function choices(schema: Schema): string[] {
  return [schema.const, ...(schema.enum ?? []), ...options(schema).flatMap(choices)].filter(
    (it) => typeof it === "string",
  );
}

/** The JSON type; `json` for what is nested too deeply for lines of text. */
export function kindOf(schema: Schema): string {
  if (choices(schema).length) return "string";
  if (schema.properties || (schema.items && ["json", "object"].includes(kindOf(schema.items)))) return "json";
  return [schema.type].flat().find((type) => type && type !== "null") ?? "json";
}

/** Such fields are masked, and appear neither in links nor in the commands that a form shows. */
export function isSecret(spec: Spec, field: string): boolean {
  if (["secret", "binary"].includes(spec.command.local[field] ?? "") || ["password", "tls_key"].includes(field))
    return true;
  return spec.command.stdin === field && !/^(kv|topic)\./.test(spec.name);
}

/** Lines cannot hold a list with an item that is blank or has several lines, such as a script in a command. */
const needsJson = (value: unknown) => Array.isArray(value) && value.some((item) => /^\s*$|[\r\n]/.test(String(item)));

export function toDraft(spec: Spec, input: Values): Draft {
  const text = (field: string, value: unknown) =>
    kindOf(spec.fields[field] ?? {}) === "json" || needsJson(value) ? toJson(value, 2) : texts(value).join("\n");
  const given = Object.entries(input).filter(([, value]) => value != null);
  return Object.fromEntries(given.map(([field, value]) => [field, text(field, value)]));
}

/** What is not a number stays text: the node says best what is wrong with it. */
function parse(schema: Schema, text: string): unknown {
  const lines = text.split(/\r?\n/).filter((line) => line.trim());
  switch (kindOf(schema)) {
    case "boolean":
      return text === "true";
    case "integer":
    case "number":
      return /^-?\d{1,20}(\.\d+)?$/.test(text.trim()) ? parseNumber(text.trim()) : text;
    case "array":
      if (/^\[\n +"/.test(text)) return parseJson(text);
      return lines.map((line) => parse(schema.items ?? {}, line));
    case "object":
      return Object.fromEntries(
        lines.map((line) => {
          const at = line.indexOf("=");
          if (at < 1) throw new Error("each line must be KEY=VALUE");
          return [line.slice(0, at).trim(), parse(Object(schema.additionalProperties), line.slice(at + 1))];
        }),
      );
    case "json":
      return parseJson(text);
    default:
      return text.toWellFormed();
  }
}

/** A required text can be empty, such as the value of a key, unless it names something. */
export const canBeEmpty = (spec: Spec, field: string) => spec.command.stdin === field && !isSecret(spec, field);

/** Empty fields are left out. `error` is about the first field that cannot be read. */
export function toInput(spec: Spec, draft: Draft): { input: Values; error?: ApiError } {
  const input: Values = {};
  let error: ApiError | undefined;
  for (const [field, schema] of Object.entries(spec.fields)) {
    const text = draft[field] ?? "";
    try {
      if (text || (spec.required.includes(field) && canBeEmpty(spec, field))) input[field] = parse(schema, text);
    } catch (cause) {
      error ??= new ApiError("invalid_argument", `\`${field}\`: ${(cause as Error).message}`, undefined, field);
    }
  }
  return { input, error };
}
