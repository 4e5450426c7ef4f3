// Keys and values that may have a registered schema.

import type { Output } from "../../api";
import { Badge, Prose } from "../../components";
import { label } from "../../format";
import { type Encoding, type Mark, Payload, Preview } from "../shared";

interface Part {
  value?: string | null;
  encoding: Encoding;
  decoded: Output<"topic.consume">["decoded_value"];
}

export function DecodedPreview({ decoded, ...stored }: Part & { mark?: Mark }) {
  if (decoded?.json != null) return <Preview value={decoded.json} encoding="text" mark={stored.mark} />;
  if (!decoded) return <Preview {...stored} />;
  return (
    <>
      <Badge tone="warn">Not decoded</Badge> <Preview {...stored} />
    </>
  );
}

export function DecodedPayload({ decoded, ...stored }: Part & { title: string; file: string }) {
  if (decoded?.json == null)
    return (
      <>
        {decoded?.problem && (
          <p class="notice warn">
            <Prose text={`${stored.title}: ${decoded.problem}`} />
          </p>
        )}
        <Payload {...stored} />
      </>
    );
  const title = `${stored.title}: ${label(String(decoded.schema_type).toLowerCase())}, schema ${decoded.schema_id}`;
  return (
    <>
      <Payload title={title} file={`${stored.file}.json`} value={decoded.json} encoding="text" />
      <details>
        <summary>As stored</summary>
        <Payload {...stored} />
      </details>
    </>
  );
}
