import { useState } from "preact/hooks";
import { ApiError, collect, type Output, toJson, useLoad } from "../../api";
import { CopyButton, Dialog, Loaded, Table } from "../../components";
import { time, visible } from "../../format";
import { Payload, Preview } from "../shared";
import { DecodedPayload } from "./Decoded";

/** A whole message; searches return only the beginning of long ones. */
export async function readMessage(name: string, partition: number, offset: string, signal: AbortSignal) {
  const [message] = await collect("topic.consume", { name, partition, from: offset, limit: 1 }, { signal });
  if (message && String(message.offset) === offset) return message;
  const hint = "retention or compaction may have removed it";
  throw new ApiError("not_found", `partition ${partition} has no message at offset ${offset}`, hint);
}

/** A row opens the whole value. */
function Headers({ file, headers }: { file: string; headers: Output<"topic.consume">["headers"] }) {
  const [open, setOpen] = useState<(typeof headers)[number]>();
  return (
    <>
      <Table
        label="Headers"
        rows={headers}
        columns={[
          { title: "Header", cell: (it) => it.name },
          { title: "Value", cell: (it) => <Preview {...it} />, grow: 3 },
        ]}
        onOpen={setOpen}
      />
      {open && <Payload title={`Header ${visible(open.name.slice(0, 100))}`} file={file} {...open} />}
    </>
  );
}

/** `place` is `PARTITION-OFFSET`. */
export function MessageDialog({ topic, place, onClose }: { topic: string; place: string; onClose: () => void }) {
  const [, partition, offset] = /^(\d+)-(\d+)$/.exec(place) ?? [];
  const load = async (signal: AbortSignal) => {
    if (!offset) throw new ApiError("invalid_argument", "this link names no message: expected PARTITION-OFFSET");
    return readMessage(topic, Number(partition), offset, signal);
  };
  const live = useLoad(load, [topic, place], Infinity);
  return (
    <Dialog title={offset ? `Offset ${offset} of partition ${partition}` : "Message"} onClose={onClose} wide>
      <Loaded live={live}>
        {(message) => (
          <>
            <div class="toolbar">
              <span class="muted">
                {time(message.timestamp_ms)} · timestamp {String(message.timestamp_ms)}
              </span>
              <div class="actions">
                <CopyButton label="Copy link" text={() => location.href} />
                <CopyButton label="Copy message" text={() => toJson(message)} />
              </div>
            </div>
            <DecodedPayload
              decoded={message.decoded_key}
              title="Key"
              file={`${topic}-${place}.key`}
              value={message.key}
              encoding={message.key_encoding}
            />
            <DecodedPayload
              decoded={message.decoded_value}
              title="Value"
              file={`${topic}-${place}.value`}
              value={message.value}
              encoding={message.encoding}
            />
            {message.headers.length > 0 && <Headers file={`${topic}-${place}.header`} headers={message.headers} />}
          </>
        )}
      </Loaded>
    </Dialog>
  );
}
