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

type Member = Status["nodes"][number];

const unreadyNode = ({ name, state, reason }: Member): Finding => ({
  summary: `${name} is ${state}${reason && `: ${reason}`}`,
  remedy: "if this lasts, read its log, and run `muster doctor`",
  link: href(["nodes", name]),
});

/** The nodes in one state share a finding, so that they hide no other problem. */
function unreadyGroups(nodes: Member[], alerts: Alert[]): (Finding & { names: string[] })[] {
  const states = new Set(nodes.map((it) => it.state).filter((state) => state !== "ready"));
  const groups = [...states].map((state) => {
    const names = nodes.filter((it) => it.state === state).map((it) => it.name);
    const isCritical = alerts.some((it) => isUnreachable(it, names) && it.severity === "critical");
    return {
      names,
      severity: isCritical ? "critical" : undefined,
      summary: `${names.length} nodes are ${state}: ${someNames(names)}`,
      remedy: "if this lasts, read their logs, and run `muster doctor`",
      link: href(["nodes"]),
    };
  });
  return groups.filter((it) => it.names.length > 1);
}

const isUnreachable = (it: Alert, names: string[]) => it.alert === "node_unreachable" && names.includes(it.subject);

function findings({ alerts = [], warnings, nodes, vms }: Status & { alerts?: Alert[] }): Finding[] {
  const groups = isLarge(nodes) ? unreadyGroups(nodes, alerts) : [];
  const grouped = groups.flatMap((it) => it.names);
  // Such as a node that is still joining.
  const unready = nodes.filter(({ name, state }) => state !== "ready" && !alerts.some((it) => it.subject === name));
  const ailing = vms.filter((vm) => vm.phase === "Failed" || vm.health === "unhealthy");
  const others = alerts.filter((it) => it.alert !== "vm_down" || !ailing.some(({ name }) => name === it.subject));
  return [
    ...groups,
    ...others.filter((it) => !isUnreachable(it, grouped)).map((it) => ({ ...it, link: alertLink(it) })),
    ...unready.filter((it) => !grouped.includes(it.name)).map(unreadyNode),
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
