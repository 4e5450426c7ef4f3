// How the tab is connected, and what to do if it is not.

import { useEffect, useState } from "preact/hooks";
import { call, may } from "../api";
import { connection, events } from "../api/connection";
import { Badge, Text } from "../components";
import { useStore } from "../store";

export const loginUrl = () => `/login?next=${encodeURIComponent(`/${location.hash}`)}`;

const STATES = {
  connecting: ["neutral", "Connecting"],
  live: ["good", "Live"],
  http: ["warn", "No WebSocket"],
  lost: ["bad", "Offline"],
  "logged-out": ["warn", "Logged out"],
} as const;

export function ConnectionBadge() {
  const [tone, text] = STATES[useStore(connection)];
  return (
    <span role="status" aria-label="Connection">
      <Badge tone={tone}>{text}</Badge>
    </span>
  );
}

/** They have to be known before they are needed. */
function useOtherNodes(connected: boolean) {
  const [nodes, setNodes] = useState<{ name: string; api: string }[]>([]);
  const lastChange = useStore(events).find(({ event }) => event.startsWith("node."))?.sequence;
  useEffect(() => {
    if (connected && may("node.addresses"))
      call("node.addresses", {}).then(
        ({ apis, names }) => setNodes(apis.map((api, place) => ({ api, name: names?.[place] ?? api }))),
        () => {},
      );
  }, [connected, lastChange]);
  return nodes.filter((node) => node.api !== location.host).slice(0, 5);
}

export function ConnectionNotice() {
  const state = useStore(connection);
  const others = useOtherNodes(state === "live" || state === "http");
  if (state !== "lost") return null;
  return (
    <div class="notice bad toolbar" role="alert">
      <strong>This node does not answer.</strong> Reconnecting…
      <span class="actions">
        {others.map(({ name, api }) => (
          <a key={name} class="button small" href={`${location.protocol}//${api}/${location.hash}`}>
            <Text value={`Open on ${name}`} />
          </a>
        ))}
      </span>
    </div>
  );
}
