// A large cluster shows its problems first, and counts the rest.

/** As `Mesh` in the node. */
const SMALL_NODES_MAX = 9;
const NAMED_MAX = 8;

export const isLarge = (nodes: unknown[]) => nodes.length > SMALL_NODES_MAX;

/** The first few names, and how many more there are. */
export function someNames(names: string[]): string {
  const first = names.slice(0, NAMED_MAX).join(", ");
  return names.length > NAMED_MAX ? `${first} and ${names.length - NAMED_MAX} more` : first;
}
