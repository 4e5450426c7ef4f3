// What the search can find.

import { call, type Input, may, type Operation, type Output } from "../api";
import { offeredOperations } from "../forms/Operations";
import { href } from "../router";
import { allViews, isOffered } from "./navigation";

/** Answers that are read of one long list. */
const PAGES_MAX = 20;

export interface Entry {
  kind: string;
  name: string;
  note?: string;
  link: string;
}

function source<O extends Operation>(
  kind: string,
  operation: O,
  rows: (output: Output<O>) => { name: string }[],
  link: (name: string) => string,
  input: Partial<Input<O>> = {},
) {
  const load = async (signal: AbortSignal, found: (entries: Entry[]) => void) => {
    let after: unknown;
    for (let page = 0; page < PAGES_MAX && may(operation); page++) {
      const output = await call(operation, { ...input, after } as Input<O>, { signal, deadlineMs: 8000 });
      found(rows(output).map(({ name }) => ({ kind, name, link: link(name) })));
      after = (output as { next?: unknown }).next;
      if (after == null) return;
    }
  };
  return { kind, load };
}

const page = (view: string) => (name: string) => href([view, name]);
const row = (view: string, tab?: string) => (q: string) => href([view], { tab, q });
const form =
  (operation: Operation, field = "q") =>
  (name: string) =>
    href(["operations", operation], { [field]: name });
/** The node's own copy will do, and needs no leader. */
const stale = { stale: true };

export const SOURCES = [
  source("Topic", "topic.list", (it) => it.topics, page("topics"), { ...stale, without_sizes: true }),
  source("App", "app.list", (it) => it.apps, page("apps"), stale),
  source("Job", "job.list", (it) => it.jobs, page("jobs"), stale),
  source("VM", "vm.list", (it) => it.vms, page("vms"), stale),
  source("Node", "node.list", (it) => it.nodes, page("nodes")),
  source("Consumer group", "group.list", (it) => it.groups, page("groups")),
  source("Volume", "volume.list", (it) => it.volumes, page("volumes")),
  source("Erlang cluster", "beam.list", (it) => it.clusters, page("erlang"), stale),
  source("User", "user.list", (it) => it.users, page("users"), stale),
  source("Lock", "lock.list", (it) => it.locks, row("keys", "locks"), stale),
  source(
    "Lease",
    "lease.list",
    (it) => it.leases.map(({ lease }) => ({ name: String(lease) })),
    row("keys", "leases"),
    stale,
  ),
  source(
    "Key",
    "kv.list",
    (it) => it.keys.map(({ key }) => ({ name: key })),
    (prefix) => href(["keys"], { prefix }),
    { ...stale, keys_only: true, limit: 5000 },
  ),
  source("Image", "image.list", (it) => it.images, form("image.inspect", "name"), stale),
  source("Schema", "schema.list", (it) => it.subjects, form("schema.show", "subject"), stale),
  source("Secret", "secret.list", (it) => it.secrets, form("secret.list")),
  source("Webhook", "webhook.list", (it) => it.webhooks, form("webhook.list")),
  source("API token", "api-token.list", (it) => it.tokens, row("users", "api-tokens"), stale),
];

export function builtIn(): Entry[] {
  return [
    ...allViews.filter(isOffered).map((view) => ({ kind: "View", name: view.title, link: href([view.path]) })),
    ...offeredOperations().map(({ name, summary }) => ({
      kind: "Operation",
      name,
      note: summary,
      link: href(["operations", name]),
    })),
  ];
}
