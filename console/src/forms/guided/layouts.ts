// The dialogs of the most common actions.

import { call } from "../../api";
import type { Draft } from "../draft";
import { amount, Command, choice, entries, type Options, Role, suggested, whole } from "./controls";
import type { Layout, Look } from "./layout";

const STALE = { stale: true };
const named = (all: { name: string }[]): Options => all.map(({ name }) => [name, name]);
const nodes = async () => named((await call("node.list", {})).nodes);
const images = async () => named((await call("image.list", STALE)).images.filter((it) => it.kind !== "template"));
const templates = async () => named((await call("template.list", STALE)).templates);
const secrets = async () => named((await call("secret.list", {})).secrets);
const topics = async () =>
  named((await call("topic.list", { ...STALE, hide_system: true, without_sizes: true })).topics);
const vms = async () => named((await call("vm.list", STALE)).vms);
const volumes = async () => named((await call("volume.list", STALE)).volumes);
const mounts = async (): Promise<Options> => (await volumes()).map(([name]) => [`${name}:/${name}`, name]);
const copies = async (): Promise<Options> => (await nodes()).slice(0, 7).map((_, at) => [`${at + 1}`, `${at + 1}`]);

const GUEST: Record<string, Look> = {
  image: {
    help: "Pull further ones under Images.",
    control: choice(async () => [["minimal", "minimal (built in)"], ...(await images())]),
  },
  template: { control: choice(templates, "None") },
  cpus: { label: "CPUs", help: "", control: whole(1, "1") },
  memory_mib: { label: "Memory", help: "", control: amount({ MiB: 1, GiB: 1024 }, "MiB", "As the image needs") },
  command: { help: "", control: Command },
  node: { help: "", control: choice(nodes, "Any node") },
  env: { label: "Environment", help: "One variable on each line.", control: entries("NAME=VALUE") },
  publish: {
    label: "Ports",
    help: "The node's port, then the guest's. `0.0.0.0:8080:80` opens it to other hosts.",
    control: entries("8080:80"),
  },
  volume: { label: "Volumes", control: entries("NAME:/PATH", mounts) },
  secret: { label: "Secrets", control: entries("NAME", secrets) },
  egress: { label: "May connect to", control: entries("all") },
  replicas: { help: "", control: whole(0, "1") },
  host: { label: "Host names", control: entries("shop.example.com") },
};
// Defaults are shown but not sent: the name may be that of an existing app, and a template has its own.
const NEW_GUEST = { ...GUEST, image: { ...GUEST.image, control: choice(images, "minimal (built in)") } };
const vm = {
  main: ["name", "image", "cpus", "memory_mib", "command", "env", "publish"],
  folded: {
    "Disks, files and secrets": /^(volume|secret|files|root_size|keep_root|cloud_init)$/,
    "Network and access": /^(egress|host|hostname|http_port|tls|role|alias)$/,
    Placement: /^(node|node_label|spread|failover)$/,
    "Health and restarts": /^(health_|ready_|stop_|drain_|restart)/,
  },
  hidden: ["attached", "owner", "unset"],
  looks: GUEST,
};
const app = {
  ...vm,
  main: vm.main.toSpliced(2, 0, "replicas"),
  folded: { ...vm.folded, "Limits of requests": /^(max_body|response_timeout|upload_timeout|replica_wait)$/ },
  hidden: [...vm.hidden, "keep_root"],
};
const job = {
  main: ["name", "image", "command", "schedule", "timezone", "retries", "timeout", "env"],
  folded: {
    Runs: /^(count|parallel|priority|after|overlap|missed)$/,
    "For each record": /^(each|output_topic|dead_letters|batch|format)$/,
    ...vm.folded,
  },
  hidden: [...vm.hidden, "keep_root", "restart"],
  looks: GUEST,
};

const DEFAULT = "The cluster's default";
const TIMES = { seconds: 1000, minutes: 60_000, hours: 3_600_000, days: 86_400_000 };
const RETENTION = ["config:retention.ms", "config:retention.bytes", "config:cleanup.policy"];
const TOPIC: Record<string, Look> = {
  name: { help: "Letters, digits, `.`, `_` and `-`." },
  partitions: { help: "So many consumers of a group can read at once.", control: whole(1, DEFAULT) },
  replication_factor: { label: "Replicas", help: "", control: choice(copies, "Automatic") },
  "config:retention.ms": { label: "Keep records for", control: amount(TIMES, "days", DEFAULT, "for ever") },
  "config:retention.bytes": {
    label: "Keep in each partition",
    control: amount({ MiB: 2 ** 20, GiB: 2 ** 30 }, "GiB", DEFAULT, "no limit"),
  },
  "config:cleanup.policy": {
    label: "Cleanup",
    control: choice(
      [
        ["delete", "Delete old records"],
        ["compact", "Keep the last record of each key"],
        ["compact,delete", "Both"],
      ],
      DEFAULT,
    ),
  },
  config: { label: "All settings" },
};

const backup = {
  folded: { S3: /^(endpoint|region|access_key_id|secret_access_key|session_token|virtual_host)$/ },
  looks: {
    store: { help: "A directory on a node, or `s3://BUCKET/PREFIX`. Leave it empty for the store of the schedule." },
    node: { help: "", control: choice(nodes, "This node, or that of the schedule") },
    name: { label: "Backup", help: "" },
    topic: { label: "Only this topic", help: "", control: suggested(topics, "") },
    volume: { label: "Only this volume", help: "", control: suggested(volumes, "") },
    vm: { label: "Only this VM", help: "", control: suggested(vms, "") },
    app: { label: "Only this app", help: "" },
    job: { label: "Only this job", help: "" },
    as: { label: "Under the new name", help: "Needed if the old one still exists." },
  },
};

const LAYOUTS: Record<string, Layout> = {
  "vm.create": {
    ...vm,
    title: "Create a virtual machine",
    intro: "It starts at once, on a node that has room.",
    submit: "Create",
    looks: NEW_GUEST,
  },
  "vm.update": {
    ...vm,
    title: "Edit the virtual machine",
    intro: "A running VM restarts with the new settings, unless only its egress rules change.",
    submit: "Save",
  },
  "app.deploy": {
    ...app,
    title: "Deploy an app",
    intro: "Its replicas are spread over the nodes, and replaced when they fail.",
    submit: "Deploy",
    looks: NEW_GUEST,
  },
  "job.update": {
    ...job,
    title: "Edit the job",
    intro: "All later attempts get the new settings, also those of open runs.",
    submit: "Save",
  },
  "topic.create": {
    title: "Create a topic",
    intro: "Any Kafka client can read and write it.",
    submit: "Create",
    main: ["name", "partitions", "replication_factor", ...RETENTION],
    looks: TOPIC,
  },
  "topic.configure": {
    title: "Edit the topic",
    intro: "Keeping less deletes records within seconds, which is irreversible.",
    submit: "Save",
    main: ["name", ...RETENTION],
    looks: TOPIC,
  },
  "token.create": {
    title: "Add a node",
    intro: "Install muster on the new machine, and run the command that you get here.",
    submit: "Show the command",
    main: ["uses", "expires_in_minutes"],
    preset: { uses: "1", expires_in_minutes: "1440" },
    looks: {
      uses: { label: "Number of new nodes", help: "", control: whole(1) },
      expires_in_minutes: {
        label: "Valid for",
        help: "",
        control: amount({ minutes: 1, hours: 60, days: 1440 }, "days", ""),
      },
    },
  },
  "user.invite": {
    title: "Invite a user",
    intro: "You get a command to send to them. It works once.",
    submit: "Invite",
    main: ["name", "role", "expires"],
    preset: { role: "viewer", expires: "3d" },
    looks: {
      name: { help: "" },
      role: { help: "", control: Role },
      expires: {
        label: "Valid for",
        help: "",
        control: choice([
          ["1h", "1 hour"],
          ["1d", "1 day"],
          ["3d", "3 days"],
          ["7d", "7 days"],
        ]),
      },
    },
  },
  "backup.create": {
    ...backup,
    title: "Back up the cluster",
    intro: "The cluster keeps running. Only what the store lacks is written.",
    submit: "Back up",
    main: ["store", "node", "passphrase"],
  },
  "backup.list": {
    ...backup,
    title: "Open a store",
    intro: "Its credentials stay in this tab until you leave the page.",
    submit: "Open",
    main: ["store", "node", "passphrase"],
  },
  "backup.restore": {
    ...backup,
    title: "Restore a backup",
    intro:
      "Name one topic, volume, VM, app or job. A new, empty cluster can restore everything. Nothing that exists is overwritten.",
    submit: "Restore",
    main: ["name", "topic", "volume", "vm", "app", "job", "as"],
    preset: { name: "latest" },
  },
};

/** The layout for a dialog that begins with these values, if there is one. */
export function layoutOf(operation: string, initial: Draft): Layout | undefined {
  if (operation === "app.deploy" && initial.name)
    return {
      ...app,
      title: "Edit the app",
      intro: "Replicas are replaced one by one, and a failure is rolled back.",
      submit: "Save",
    };
  // A clone has the size of its template, and a button for one setting shows only that.
  return initial.template || initial.config ? undefined : LAYOUTS[operation];
}
