import type { ComponentChildren } from "preact";
import { Badge, Empty, Link, Prose, Text, type Tone } from "../../components";
import { label } from "../../format";
import { useQuery } from "../../router";

const TONES: [Tone, RegExp][] = [
  ["good", /^(running|healthy|ready|balanced|stable|valid|ok|allow|leader|connected|succeeded)$/i],
  ["bad", /^(failed|unhealthy|lost|unreachable|missing|stalled|damaged|failing|refused|deny|dead)$/i],
  ["warn", /^(pending|restarting|expired|unknown|suspended|degraded|blocked|unready|rolling back)$/i],
  ["neutral", /^(waiting|sleeping)$/],
  ["info", /(ing|rebalance)$/i],
];

/** The state of any object, in the colour of what it means. */
export function State({ value }: { value?: string | null }) {
  if (!value) return null;
  return (
    <Badge tone={TONES.find(([, words]) => words.test(value))?.[0]}>
      <Text value={value === "ok" ? "OK" : label(value)} />
    </Badge>
  );
}

export function Links({ view, names }: { view: string; names: string[] }) {
  return (
    <>{names.length ? names.map((name, index) => [index ? ", " : "", <Link key={name} to={[view, name]} />]) : "–"}</>
  );
}

/** A number with a bar that compares it to `max`. */
export function Meter({ value, max, children }: { value?: number | null; max: number; children: ComponentChildren }) {
  return (
    <span class="share">
      <span>{children}</span>
      <i>
        <i style={{ width: `${Math.min(100, (100 * Number(value ?? 0)) / (Number(max) || 1))}%` }} />
      </i>
    </span>
  );
}

const REASONS_MAX = 5;

/** Says who did not answer, so that a part is not mistaken for the whole. */
export function Missing({ reasons }: { reasons: (string | { node: string; reason: string })[] }) {
  if (!reasons.length) return null;
  const lines = reasons.slice(0, REASONS_MAX).map((it) => (typeof it === "string" ? it : `${it.node}: ${it.reason}`));
  return (
    <div class="notice warn" role="status">
      <strong>Some answers are missing</strong>
      {lines.map((line) => (
        <p key={line}>
          <Prose text={line} />
        </p>
      ))}
      {reasons.length > REASONS_MAX && <p>and {reasons.length - REASONS_MAX} more</p>}
    </div>
  );
}

/** For a table without rows: either the filter hides them, or `hint` tells how to get some. */
export function NoRows({ what, hint }: { what: string; hint: string }) {
  const [filter] = useQuery("q");
  return filter ? (
    <Empty title={`No ${what} match the filter`} />
  ) : (
    <Empty title={`No ${what}`}>
      <Prose text={hint} />
    </Empty>
  );
}

/** The first cell of a row in a tree. */
export function TreeLabel({ depth, branch, text }: { depth: number; branch: boolean; text: string }) {
  return (
    <span class={branch ? "tree-label branch" : "tree-label"} style={{ "--depth": String(Math.min(depth, 12)) }}>
      <span class="visually-hidden">Level {depth + 1}: </span>
      <Text value={text} />
    </span>
  );
}
