// A large cluster shows its problems first, and counts the rest.

import { type Live, useLive } from "../api";

/** As `Mesh` in the node. */
const SMALL_NODES_MAX = 9;
const NAMED_MAX = 8;

export const isLarge = (nodes: unknown[]) => nodes.length > SMALL_NODES_MAX;

/** Whether a page's other questions to all nodes have to wait for `main`. In a large cluster they would delay it. */
export function useWaitFor(main: Live<unknown>): boolean {
  const isPending = !main.data && !main.error;
  const members = useLive("node.addresses", isPending ? {} : null).data;
  return isPending && (!members || isLarge(members.apis));
}

/** The first few names, and how many more there are. */
export function someNames(names: string[]): string {
  const first = names.slice(0, NAMED_MAX).join(", ");
  return names.length > NAMED_MAX ? `${first} and ${names.length - NAMED_MAX} more` : first;
}
