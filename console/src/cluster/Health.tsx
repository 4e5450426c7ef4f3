// Whether the cluster is well, why not, and what to do.

import type { Output } from "../api";
import { Icon, Prose } from "../components";
import { href } from "../router";
import { isLarge, someNames } from "./size";

const SHOWN_MAX = 5;
const VERDICTS = {
  good: "The cluster is healthy",
  warn: "The cluster needs attention",
  bad: "The cluster has a serious problem",
};

export type Status = Output<"cluster.status">;

interface Finding {
  severity?: string;
  summary: string;
  remedy?: string;
  link?: string;
}

type Alert = Finding & { alert: string; subject: string };

function alertLink({ alert, subject }: Alert): string | undefined {
  if (alert.startsWith("app_")) return href(["apps", subject]);
  return /^(node|disk)_/.test(alert) ? href(["nodes", subject]) : undefined;
}

/** In a large cluster, the nodes that share a problem share one finding, so that they hide no other problem. */
function merged<T>(items: T[], kind: (item: T) => string, one: (item: T) => Finding, many: (items: T[]) => Finding) {
  const groups = new Map<string, T[]>();
  for (const item of items) groups.set(kind(item), [...(groups.get(kind(item)) ?? []), item]);
  return [...groups.values()].flatMap((group) => (group.length > 1 ? many(group) : group.map(one)));
}

function alertFindings(alerts: Alert[], large: boolean): Finding[] {
  const one = (it: Alert) => ({ ...it, link: alertLink(it) });
  const many = ([first, ...others]: Alert[]) => ({
    ...first,
    summary: `${first?.summary} (the same for ${someNames(others.map((it) => it.subject))})`,
    link: /^(node|disk)_/.test(first?.alert ?? "") ? href(["nodes"]) : undefined,
  });
  return large ? merged(alerts, (it) => `${it.alert} ${it.severity}`, one, many) : alerts.map(one);
}

function nodeFindings(unready: Status["nodes"], large: boolean): Finding[] {
  const one = ({ name, state, reason }: Status["nodes"][number]) => ({
    summary: `${name} is ${state}${reason && `: ${reason}`}`,
    remedy: "if this lasts, read its log, and run `muster doctor`",
    link: href(["nodes", name]),
  });
  const many = (nodes: Status["nodes"]) => ({
    summary: `${nodes.length} nodes are ${nodes[0]?.state}: ${someNames(nodes.map((it) => it.name))}`,
    remedy: "if this lasts, read their logs, and run `muster doctor`",
    link: href(["nodes"]),
  });
  return large ? merged(unready, (it) => it.state, one, many) : unready.map(one);
}

function findings({ alerts = [], warnings, nodes, vms }: Status & { alerts?: Alert[] }): Finding[] {
  // Such as a node that is still joining.
  const unready = nodes.filter(({ name, state }) => state !== "ready" && !alerts.some((it) => it.subject === name));
  const ailing = vms.filter((vm) => vm.phase === "Failed" || vm.health === "unhealthy");
  const others = alerts.filter((it) => it.alert !== "vm_down" || !ailing.some(({ name }) => name === it.subject));
  return [
    ...alertFindings(others, isLarge(nodes)),
    ...nodeFindings(unready, isLarge(nodes)),
    ...warnings.map((summary) => ({ summary })),
    ...ailing.map(({ name, phase, reason }) => ({
      summary: phase === "Failed" ? `VM ${name} has failed: ${reason}` : `VM ${name} fails its health check`,
      remedy: `\`muster vm logs ${name}\` shows what it printed`,
      link: href(["vms", name]),
    })),
  ];
}

function List({ items }: { items: Finding[] }) {
  return (
    <ul>
      {items.map(({ summary, remedy, link }) => (
        <li key={summary}>
          <p>
            <strong>
              <Prose text={summary} />
            </strong>{" "}
            {link && <a href={link}>Details</a>}
          </p>
          {remedy && (
            <p>
              What to do: <Prose text={remedy} />
            </p>
          )}
        </li>
      ))}
    </ul>
  );
}

/** An old answer gives no verdict: nobody should see green while the node is gone. */
export function Health({ status, stale }: { status: Status; stale: boolean }) {
  const found = findings(status);
  const serious = !status.meta.leader || found.some((it) => it.severity === "critical");
  const tone = serious ? "bad" : found.length ? "warn" : "good";
  return (
    <section class={`notice health ${stale ? "neutral" : tone}`} aria-label="Health">
      <Icon name={stale ? "warn" : tone} />
      <div>
        <h2 aria-live="polite">{stale ? "The cluster's health is unknown" : VERDICTS[tone]}</h2>
        <p class="sentence">
          {stale && "When last seen: "}
          <Prose text={status.fault_tolerance} />
        </p>
        <List items={found.slice(0, SHOWN_MAX)} />
        {found.length > SHOWN_MAX && (
          <details>
            <summary>{found.length - SHOWN_MAX} more</summary>
            <List items={found.slice(SHOWN_MAX)} />
          </details>
        )}
      </div>
    </section>
  );
}
