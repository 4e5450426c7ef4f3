// What goes with something that is deleted, looked up at that moment.

import { call, type Operation, useLoad } from "../api";
import type { Spec, Values } from "../api/catalog";
import { Prose, Text } from "../components";
import { duration, mebibytes, plural } from "../format";

const KEYS_COUNTED = 1000;

export const destroys = (spec: Spec) =>
  spec.method === "DELETE" ||
  spec.name === "lock.release" ||
  /\.(delete|remove|leave|replace|restore|kill|disable|revoke|prune)$/.test(spec.name);

/** Nothing for an empty list. */
function some(title: string, names: string[]): string {
  return names.length ? `${title}: ${names.slice(0, 8).join(", ")}${names.length > 8 ? ", …" : ""}` : "";
}

const volumeNames = (mounts?: string[] | null) => mounts?.map((mount) => mount.split(":")[0] ?? "") ?? [];

async function node(wanted: string) {
  const [{ nodes, vms }, { volumes }] = await Promise.all([call("cluster.status", {}), call("volume.list", {})]);
  const it = nodes.find(({ name, id }) => name === wanted || String(id) === wanted);
  if (!it) return [];
  const there = (all: { name: string; node?: string | null }[]) =>
    all.filter(({ node }) => node === it.name).map(({ name }) => name);
  return [`Its ${plural(it.replicas, "replica")}`, some("Its VMs", there(vms)), some("Its volumes", there(volumes))];
}

const LOOKUPS: Partial<Record<Operation, (name: string, input: Values) => Promise<string[]>>> = {
  "node.remove": node,
  "node.leave": node,
  "node.replace": node,
  async "topic.delete"(name) {
    const [{ partitions, topic }, { groups }] = await Promise.all([
      call("topic.describe", { name }),
      call("group.lag", { topic: name }),
    ]);
    const written = partitions.reduce((sum, it) => sum + Number(it.high_watermark ?? Number.NaN), 0);
    const records = Number.isNaN(written) ? "all their records" : `up to ${plural(written, "record")}`;
    return [
      `${plural(partitions.length, "partition")} with ${records}`,
      some("Its settings", Object.keys(topic.config)),
      some(
        "The offsets of these consumer groups",
        groups.map((it) => it.name),
      ),
    ];
  },
  async "group.delete"(name) {
    const { partitions } = await call("group.describe", { name });
    return [some("Its committed offsets in", [...new Set(partitions.map(({ topic }) => topic))])];
  },
  async "app.delete"(name) {
    const { vms, publish, host, settings } = await call("app.inspect", { name });
    return [
      "Its revisions and logs",
      some(
        "Its replicas",
        vms.map((it) => it.name),
      ),
      some("Its published ports", publish),
      some("Its routes", host),
      some("Its volumes are kept", volumeNames(settings.volume)),
    ];
  },
  async "vm.delete"(name) {
    const { settings } = await call("vm.inspect", { name });
    return [
      "Its root disk, with everything that the guest wrote to it",
      some("Its published ports", settings?.publish ?? []),
      some("Its volumes are kept", volumeNames(settings?.volume)),
    ];
  },
  async "volume.delete"(name) {
    const { size_mib, snapshots } = await call("volume.inspect", { name });
    return [
      `All data on its ${mebibytes(size_mib)}`,
      some(
        "Its snapshots",
        snapshots.map((it) => it.name),
      ),
    ];
  },
  async "volume.restore"(name, input) {
    const snapshot = (await call("volume.inspect", { name })).snapshots.find((it) => it.name === input.snapshot);
    return snapshot ? [`Everything written to ${name} in the last ${duration(snapshot.age_ms)}`] : [];
  },
  async "lock.release"(name, input) {
    const lock = (await call("lock.list", {})).locks.find((it) => it.name === name && it.lease === input.lease);
    return lock ? [`The hold of ${lock.owner || "its owner"}, who may still be at work`] : [];
  },
  async "kv.delete"(prefix, input) {
    if (!input.prefix) return [];
    const { keys, more } = await call("kv.list", { prefix, keys_only: true, limit: KEYS_COUNTED });
    return [
      some(
        `${more ? "More than " : ""}${plural(keys.length, "key")}`,
        keys.map(({ key }) => key),
      ),
    ];
  },
  async "lease.revoke"(id) {
    const { leases } = await call("lease.list", { after: Number(id) - 1, limit: 1 });
    return leases.filter(({ lease }) => String(lease) === id).map((it) => some(plural(it.key_count, "key"), it.keys));
  },
  async "user.delete"(name) {
    const [{ users }, { acls }] = await Promise.all([call("user.list", {}), call("acl.list", {})]);
    const user = users.find((it) => it.name === name);
    const own = acls.filter((it) => it.user === name).map((it) => `${it.permission} ${it.operation} ${it.name}`);
    return [some("Roles", user?.roles ?? []), some("Credentials", user?.credentials ?? []), some("Kafka ACLs", own)];
  },
};

export function Consequences({ spec, input }: { spec: Spec; input: Values }) {
  const lookup = LOOKUPS[spec.name as Operation];
  const name = input[spec.required[0] ?? ""];
  const { data, error } = useLoad(async () => lookup?.(String(name), input), name ? [input] : null);
  const lines = data?.filter(Boolean) ?? [];
  return (
    <div class="notice warn stack">
      <p>
        <Prose text={spec.docs.replaceAll("\n", " ")} />
      </p>
      {lines.length > 0 && (
        <div>
          <strong>What goes with it</strong>
          <ul>
            {lines.map((line) => (
              <li key={line}>
                <Text value={line} />
              </li>
            ))}
          </ul>
        </div>
      )}
      {error && <Prose text={`Cannot look up what goes with it: ${error.message}`} />}
    </div>
  );
}
