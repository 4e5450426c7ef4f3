// A call as a command line and as curl, quoted for a shell.

import type { Spec, Values } from "../api/catalog";
import { requestFor, texts } from "../api/http";
import { HIDDEN } from "../format";
import { isSecret } from "./draft";

export function quote(word: string): string {
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word)) return word;
  if (word.search(HIDDEN) < 0) return `'${word.replaceAll("'", "'\\''")}'`;
  // Pasted as they are, control characters would act on the terminal.
  const escaped = word.replace(/['\\]/g, "\\$&").toWellFormed();
  return `$'${escaped.replace(HIDDEN, (it) => encodeURIComponent(it).replaceAll("%", "\\x"))}'`;
}

/** The values of a field as arguments. What the command line reads from a file gets a placeholder. */
function argumentsOf(spec: Spec, field: string, value: unknown): string[] {
  const how = spec.command.local[field];
  if (value == null) return [];
  if (how === "files") return [value].flat().map((file) => `FILE:${Object(file).path}`);
  if (how === "text" || how === "binary" || how === "secret") return [`${field.toUpperCase()}_FILE`];
  if (isSecret(spec, field)) return [spec.command.stdin === field ? "-" : field.toUpperCase()];
  return texts(value);
}

export function commandLine(spec: Spec, input: Values): string {
  const { words, positional, trailing, flags } = spec.command;
  const given = (field: string) =>
    argumentsOf(spec, field, input[field] ?? (spec.required.includes(field) ? field.toUpperCase() : null));
  const named = Object.keys(spec.fields).filter((field) => !positional.includes(field) && field !== trailing);
  const options = named.flatMap((field) => {
    const flag = `--${flags[field] ?? field.replaceAll("_", "-")}`;
    if (typeof input[field] === "boolean") return input[field] ? [flag] : [];
    return given(field).flatMap((text) => (text.startsWith("-") ? [`${flag}=${text}`] : [flag, text]));
  });
  const [first, last] = [positional.flatMap(given), trailing ? given(trailing) : []];
  if (first.some((text) => /^-./s.test(text))) last.unshift(...first.splice(0));
  return ["muster", ...words, ...first, ...options, ...(last.length ? ["--", ...last] : [])].map(quote).join(" ");
}

export function curl(spec: Spec, input: Values, needsLogin: boolean): string {
  const masked = Object.entries(input).map(([field, value]) => [
    field,
    isSecret(spec, field) ? field.toUpperCase() : value,
  ]);
  const { target, body } = requestFor(spec, Object.fromEntries(masked));
  const method = spec.method === "GET" ? "" : ` -X ${spec.method}`;
  const lines = [`curl${spec.streams ? " -N" : ""}${method} ${quote(location.origin + target)}`];
  if (needsLogin) lines.push('-H "authorization: Bearer $MUSTER_TOKEN"');
  if (body) lines.push("-H 'content-type: application/json'", `-d ${quote(body)}`);
  return lines.join(" \\\n  ");
}
