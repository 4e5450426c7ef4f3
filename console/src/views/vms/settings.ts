import { label } from "../../format";

function settingText(value: unknown): string {
  if (typeof value === "boolean") return value ? "yes" : "no";
  if (Array.isArray(value)) return value.join(", ");
  return value && typeof value === "object"
    ? settingText(Object.entries(value).map((pair) => pair.join("=")))
    : String(value ?? "");
}

/** The settings of a VM or an app, for `Facts`. */
export function settingFacts(all: object): Record<string, string> {
  // `command_line` has the same, quoted.
  const settings = Object.entries(all).filter(([name]) => name !== "command");
  return Object.fromEntries(settings.map(([name, value]) => [label(name), settingText(value)]));
}
