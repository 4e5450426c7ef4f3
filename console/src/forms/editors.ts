// Forms that change something begin with what is there now, so that adding to it loses nothing.

import { ApiError, call, type Output } from "../api";
import type { Values } from "../api/catalog";

/** Stands for a value that the node does not show, as it does in a manifest. */
const HIDDEN = "(hidden)";

export interface Editor {
  /** Without a name to begin with, the form creates something. */
  alsoCreates?: boolean;
  /** The current state of the object, as an input of the operation. */
  load: (name: string) => Promise<Values>;
  /** The input that leads from one state of the form to the other. `changed` names the fields that differ. */
  input?: (before: Values, after: Values, changed: string[]) => Values;
}

const refuse = (field: string, problem: string) =>
  new ApiError("invalid_argument", `\`${field}\` ${problem}`, undefined, field);
const list = (value: unknown): unknown[] => [value ?? []].flat();
const same = (a: unknown, b: unknown) => JSON.stringify(a) === JSON.stringify(b);

async function vmSettings(name: string): Promise<Values> {
  const { vms } = await call("manifest.export", { only: ["vms"], prefix: name });
  const entry = list(vms).find((it) => Object(it).name === name);
  if (entry) return Object(entry);
  // A manifest leaves out VMs that end with a lease.
  const { image, cpus, memory_mib, pinned_to, settings } = await call("vm.inspect", { name });
  const env = settings?.env.map((variable) => `${variable}=${HIDDEN}`);
  const files = settings?.files.map((path) => ({ path, content: HIDDEN }));
  const cloud_init = settings?.cloud_init && HIDDEN;
  return { ...settings, image, cpus, memory_mib, node: pinned_to, env, files, cloud_init };
}

const exported = (kind: "app" | "job") => async (name: string) => {
  const manifest = await call("manifest.export", { only: [`${kind}s`], prefix: name });
  const entry = list(manifest[`${kind}s`]).find((it) => Object(it).name === name);
  if (!entry) throw new ApiError("not_found", `there is no ${kind} ${name}`);
  return Object(entry) as Values;
};

/** The node adds variables and files to those that it has, so the removed ones have to be named. */
function changedItems(field: string, before: unknown[], after: unknown[]) {
  const key = (item: unknown) => (typeof item === "string" ? item.split("=")[0] : Object(item).path);
  const added = after.filter((item) => !before.some((old) => same(old, item)));
  const removed = before.map(key).filter((old) => !after.map(key).includes(old));
  return { added, unset: removed.map((old) => `${field}:${old}`) };
}

/** Only changes are sent: the same image name again, for example, could mean a newer image. */
function vmChanges(before: Values, after: Values, changed: string[]): Values {
  const input: Values = { name: after.name };
  const unset = list(after.unset);
  for (const field of changed.filter((it) => it !== "unset" && it !== "name")) {
    if (field === "env" || field === "files") {
      const items = changedItems(field, list(before[field]), list(after[field]));
      if (items.added.length) input[field] = items.added;
      unset.push(...items.unset);
    } else if (field in after) {
      input[field] = after[field];
      if (field === "secret" && before.secret) unset.push(field);
    } else if (field === "egress") {
      throw refuse(field, "is empty: write `all` or `none`");
    } else if (/^(image|replicas|cpus|memory_mib|health_(?!cmd).*)$/.test(field)) {
      if (after.health_cmd || !field.startsWith("health_")) throw refuse(field, "needs a value");
    } else {
      unset.push(field.replaceAll("_", "-"));
    }
    if (["env", "files", "cloud_init"].includes(field) && JSON.stringify(input[field] ?? "").includes(HIDDEN))
      throw refuse(field, `needs the whole new value in place of ${HIDDEN}`);
  }
  return unset.length ? { ...input, unset } : input;
}

/** A setting whose line was removed returns to its default. */
function configChanges(before: Values, after: Values): Values {
  const resets = Object.fromEntries(Object.keys(Object(before.config)).map((key) => [key, "default"]));
  return { ...after, config: { ...resets, ...Object(after.config) } };
}

/** The settings that a topic or the cluster has set itself. */
function ownConfig(source: string, { settings }: Pick<Output<"topic.describe">, "settings">): Values {
  return { config: Object.fromEntries(settings.filter((it) => it.source === source).map((it) => [it.name, it.value])) };
}

const topicSettings = async (name: string) => ownConfig("topic", await call("topic.describe", { name }));
const clusterSettings = async () => ownConfig("cluster", Object(await call("cluster.settings", {})));

async function signOn(): Promise<Values> {
  const { provider } = await call("sso.show", {});
  if (!provider) return {};
  return {
    ...provider,
    audience: provider.audience === provider.client_id ? null : provider.audience,
    scopes: provider.scopes.join(" "),
    session_minutes: provider.session_ms / 60_000,
    client_secret: provider.has_client_secret ? HIDDEN : null,
    ca: provider.has_ca ? HIDDEN : null,
  };
}

/** For an operation that replaces all settings, also those that cannot be shown. */
function withoutHidden(input: Values): Values {
  const field = Object.keys(input).find((it) => String(input[it]).includes(HIDDEN));
  if (field) throw refuse(field, "cannot be read back: enter it again, or empty the field to remove it");
  return input;
}

function exactTime(ms: number): string {
  const units = Object.entries({ d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000 });
  const [unit, size] = units.find(([, size]) => ms % size === 0) ?? ["ms", 1];
  return `${ms / size}${unit}`;
}

async function backupSchedule(): Promise<Values> {
  const { schedule } = await call("backup.status", { with_access: true });
  if (!schedule) return {};
  return {
    ...schedule,
    ...schedule.access,
    secret_access_key: schedule.access?.access_key_id ? HIDDEN : null,
    session_token: schedule.access?.has_session_token ? HIDDEN : null,
    passphrase: schedule.encrypted ? HIDDEN : null,
    every: exactTime(schedule.every_ms),
    keep_for: schedule.keep_for_ms && exactTime(schedule.keep_for_ms),
    at: new Date(Math.round((Date.now() + schedule.next_in_ms) / 1000) * 1000).toISOString(),
  };
}

/** Without a store, the node keeps the schedule's store with its credentials. */
function scheduleChanges(_: Values, after: Values, changed: string[]): Values {
  const timing = ["every", "at", "keep", "keep_for", "without_volumes", "unencrypted_secrets"];
  if (changed.some((field) => !timing.includes(field))) return withoutHidden(after);
  return Object.fromEntries(Object.entries(after).filter(([field]) => timing.includes(field)));
}

export const EDITORS: Record<string, Editor> = {
  "app.deploy": { load: exported("app"), input: vmChanges, alsoCreates: true },
  "backup.schedule": { load: backupSchedule, input: scheduleChanges },
  "cluster.configure": { load: clusterSettings, input: configChanges },
  "job.update": { load: exported("job"), input: vmChanges },
  "sso.configure": { load: signOn, input: (_, after) => withoutHidden(after) },
  "topic.configure": { load: topicSettings, input: configChanges },
  "topic.grow": { load: async (name) => ({ partitions: (await call("topic.describe", { name })).topic.partitions }) },
  "vm.update": { load: vmSettings, input: vmChanges },
  "volume.grow": { load: async (name) => ({ size: `${(await call("volume.inspect", { name })).size_mib}M` }) },
};
