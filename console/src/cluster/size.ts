// A large cluster shows its problems first, and counts the rest.

import { useEffect, useState } from "preact/hooks";
import { type Live, useLive } from "../api";

/** As `Mesh` in the node. */
const SMALL_NODES_MAX = 9;
const NAMED_MAX = 8;
const PREVIEW_AFTER_MS = 500;

export const isLarge = (nodes: unknown[]) => nodes.length > SMALL_NODES_MAX;

/** Whether a page's other questions to all nodes have to wait for `main`. In a large cluster they would delay it. */
export function useWaitFor(main: Live<unknown>): boolean {
  const isPending = !main.data && !main.error;
  const members = useLive("node.addresses", isPending ? {} : null).data;
  return isPending && (!members || isLarge(members.apis));
}

/** While a large cluster is slow to answer `main`, a page shows a part of the answer. Returns the nodes for that time. */
export function usePreview(main: Live<unknown> | null) {
  const isPending = !!main && !main.data && !main.error;
  const members = useLive("node.addresses", isPending ? {} : null).data;
  const [isLate, setLate] = useState(false);
  useEffect(() => {
    setLate(false);
    const timer = setTimeout(() => setLate(isPending), PREVIEW_AFTER_MS);
    return () => clearTimeout(timer);
  }, [isPending]);
  return isLate && members && isLarge(members.apis) ? members : undefined;
}

/** The first few names, and how many more there are. */
export function someNames(names: string[]): string {
  const first = names.slice(0, NAMED_MAX).join(", ");
  return names.length > NAMED_MAX ? `${first} and ${names.length - NAMED_MAX} more` : first;
}
