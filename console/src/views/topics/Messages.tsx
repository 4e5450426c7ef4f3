import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { type Input, toJson, useLive } from "../../api";
import { usePreview } from "../../cluster/size";
import { Age, Badge, type Column, Empty, Problem, Prose, Stale, Table } from "../../components";
import { bytes, count, plural, time } from "../../format";
import { route, setQuery } from "../../router";
import { useStore } from "../../store";
import { type Mark, Missing, QueryForm, Select } from "../shared";
import { DecodedPreview } from "./Decoded";
import { DownloadButton } from "./Download";
import { MessageDialog } from "./MessageDialog";
import { type Message, PAGE, type Progress, place, position, Search } from "./search";
import "./topics.css";

const LIVE_MS = 1500;
const MORE = 1000;
const FIELDS = { text: "Text in key, value or headers", key: "Exact key", from: "Offset or time" };

const columns = (mark?: Mark): Column<Message>[] => [
  { title: "Time", cell: (it) => <span class="muted right">{time(it.timestamp_ms)}</span>, width: 180, grow: 0 },
  { title: "Partition", cell: (it) => it.partition, width: 72, grow: 0, right: true },
  { title: "Offset", cell: (it) => count(it.offset), width: 120, grow: 0, right: true },
  {
    title: "Key",
    cell: (it) => <DecodedPreview decoded={it.decoded_key} value={it.key} encoding={it.key_encoding} mark={mark} />,
    width: 150,
  },
  {
    title: "Value",
    cell: (it) => <DecodedPreview decoded={it.decoded_value} value={it.value} encoding={it.encoding} mark={mark} />,
    width: 260,
    grow: 5,
  },
  { title: "Size", cell: (it) => bytes(it.value_bytes), width: 110, grow: 0, right: true },
];

function Summary({ found, running, filtered }: Progress & { filtered: boolean }) {
  if (!found) return null;
  const [shown, total] = [plural(found.records.length, "message"), found.searched + found.remaining];
  return (
    <>
      {running && <progress aria-label="Searched" value={found.searched} max={total} />}
      <span class="muted" role={filtered && !running ? "status" : undefined}>
        {filtered ? `${shown} found · searched ${count(found.searched)} of ${count(total)}` : shown}
        {!filtered && found.remaining > 0 && ` · up to ${count(found.remaining)} more`}
      </span>
    </>
  );
}

function Nothing({ found, running, unfiltered }: Progress & { unfiltered: boolean }) {
  if (running) return <Empty title="Searching…" />;
  if (found?.next) return <Empty title="Nothing found so far">Part of the topic has not been searched.</Empty>;
  return unfiltered ? (
    <Empty title="No messages yet">New messages appear here as they arrive.</Empty>
  ) : (
    <Empty title="No messages match" />
  );
}

/** The newest messages follow the topic until they are paused. Any other search shows one moment. */
function Results({ input }: { input: Input<"topic.search"> }) {
  const filtered = Boolean(input.text || input.key);
  const newest = !filtered && !input.from && input.order === "newest";
  const search = useMemo(() => new Search({ ...input, from: input.from && position(input.from) }), []);
  const held = useStore(search);
  const following = newest && !held.found;
  const live = useLive("topic.search", following ? { ...input, ...PAGE, search_ms: 3000 } : null, LIVE_MS);
  const isSlow = usePreview(following && input.partition == null ? live : null);
  const preview = useLive("topic.search", isSlow ? { ...input, ...PAGE, partition: 0 } : null).data;
  useLayoutEffect(() => {
    if (!newest) search.more(PAGE.limit);
    return () => search.stop();
  }, []);
  const progress: Progress = following ? { found: live.data, loadedAt: live.loadedAt } : held;
  const { found, running, loadedAt } = progress;
  const shown = found ?? (preview?.records.length ? preview : undefined);
  const error = held.error ?? (found ? undefined : live.error);
  const button = (title: string, onClick: () => void) => (
    <button type="button" class="small" onClick={onClick}>
      {title}
    </button>
  );
  const more = () => search.more(filtered ? PAGE.limit : MORE, progress);
  return (
    <>
      <div class="toolbar">
        {following && found && !live.error && <Badge tone="good">Live</Badge>}
        <Summary {...progress} filtered={filtered} />
        {!following && !running && loadedAt && (
          <span class="muted">
            · as of <Age at={loadedAt} />
          </span>
        )}
        <div class="actions">
          {newest && found && button(following ? "Pause" : "Resume", () => search.stop(following ? progress : {}))}
          {running
            ? button("Stop", () => search.stop())
            : (found ? found.next : !newest && error?.code !== "invalid_argument") &&
              button(filtered || !found ? "Continue" : "Load more", more)}
          {found?.records[0] && <DownloadButton topic={input.name} messages={found.records} />}
        </div>
      </div>
      <Stale live={live} />
      <Problem error={error} />
      <Missing reasons={found?.unreachable ?? []} />
      {found?.warnings?.map((it) => (
        <p key={it} class="notice warn">
          <Prose text={it} />
        </p>
      ))}
      {shown && !found && (
        <p class="notice" role="status">
          Showing only partition 0 until the others have answered…
        </p>
      )}
      {!shown && !error && (following || running) && (
        <div class="loading" role="status">
          Loading…
        </div>
      )}
      {shown && (
        <div class="messages">
          <Table
            label="Messages"
            rows={shown.records}
            columns={columns(shown.words ?? input.text ?? undefined)}
            rowKey={place}
            empty={<Nothing {...progress} unfiltered={newest} />}
            onOpen={(it) => setQuery({ message: place(it) })}
          />
        </div>
      )}
    </>
  );
}

export function Messages({ name, partitions, hasIndex }: { name: string; partitions: number; hasIndex: boolean }) {
  const { query } = useStore(route);
  const [round, setRound] = useState(0);
  const [text, key, from, partition, message] = ["text", "key", "from", "partition", "message"].map(
    (it) => query.get(it) || undefined,
  );
  // After a jump, people expect what follows it.
  const orders = from
    ? [
        ["oldest", "Forwards"],
        ["newest", "Backwards"],
      ]
    : [
        ...(hasIndex && text && !key ? [["best", "Best first"]] : []),
        ["newest", "Newest first"],
        ["oldest", "Oldest first"],
      ];
  const order = (orders.find(([it]) => it === query.get("order")) ?? orders[0])?.[0] as Input<"topic.search">["order"];
  const input = {
    name,
    text,
    key,
    from: from?.trim(),
    order,
    partition: partition ? Number(partition) : undefined,
  } as const;
  const numbers = Array.from({ length: partitions }, (_, it) => [String(it), `Partition ${it}`]);
  return (
    <>
      <QueryForm fields={FIELDS} onSubmit={() => setRound(round + 1)}>
        <Select label="Partition" name="partition" options={[["", "All partitions"], ...numbers]} />
        <Select label="Order" name="order" options={orders} />
      </QueryForm>
      <Results key={toJson([input, round])} input={input} />
      {message && (
        <MessageDialog key={message} topic={name} place={message} onClose={() => setQuery({ message: null })} />
      )}
    </>
  );
}
