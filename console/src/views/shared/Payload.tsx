// The keys and values of records and of the key-value store: any bytes, of any size.

import { useMemo, useState } from "preact/hooks";
import { CopyButton, download, Text } from "../../components";
import { bytes as size } from "../../format";
import { Choice } from "./controls";
import { asHex, asText, decode, type Encoding, hexDump, indentJson, isBinary } from "./encodings";

/** Characters or bytes that are laid out at once. */
const PART = 32_768;
const PREVIEW_CHARACTERS = 240;

interface Value {
  value?: string | null;
  encoding: Encoding;
}

/** A piece of text, or the whole words of a ranked search. */
export type Mark = string | string[];

/** The odd parts are the matches. */
function splitAt(text: string, mark?: Mark): string[] {
  if (!mark?.length) return [text];
  const any = [mark]
    .flat()
    .map((it) => it.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"))
    .join("|");
  const letter = "[\\p{Alphabetic}\\p{N}]";
  return text.split(new RegExp(typeof mark === "string" ? `(${any})` : `(?<!${letter})(${any})(?!${letter})`, "iu"));
}

/** A value in one line, from just before the first match of `mark`. */
export function Preview({ value, encoding, mark }: Value & { mark?: Mark }) {
  if (!value) return <em class="muted">{value === "" ? "empty" : "null"}</em>;
  const bytes = encoding === "base64" && decode(value.slice(0, 4096), encoding);
  const text = bytes ? asText(bytes) : value;
  if (bytes && isBinary(text))
    return <span class="mono muted">{asHex(bytes.subarray(0, PREVIEW_CHARACTERS / 3))}</span>;
  const [before = "", first] = splitAt(text, mark);
  const start = first && before.length > 48 ? before.length - 24 : 0;
  const end = start + (first?.length ?? 0) + PREVIEW_CHARACTERS;
  return (
    <span class="mono">
      {start > 0 && "…"}
      {splitAt(text.slice(start, end), mark).map((part, index) =>
        index % 2 ? (
          <mark key={index}>
            <Text value={part} />
          </mark>
        ) : (
          <Text key={index} value={part} />
        ),
      )}
      {text.length > end && "…"}
    </span>
  );
}

function Json({ text }: { text: string }) {
  const parts = text.split(/("(?:[^"\\\n]|\\.)*":?|-?\d[\d.eE+-]*|true|false|null)/);
  const kind = (token: string) => (token.endsWith(":") ? "name" : token.startsWith('"') ? "string" : "literal");
  return (
    <>
      {parts.map((part, index) =>
        index % 2 ? (
          <span key={index} class={`json-${kind(part)}`}>
            <Text value={part} multiline />
          </span>
        ) : (
          part
        ),
      )}
    </>
  );
}

function read({ value, encoding }: Value) {
  const bytes = decode(value ?? "", encoding);
  const text = asText(bytes);
  const json = indentJson(text);
  return { bytes, text, json, best: encoding === "base64" && isBinary(text) ? "Hex" : json ? "JSON" : "Text" };
}

function Pager({ part, parts, onChange }: { part: number; parts: number; onChange: (part: number) => void }) {
  return (
    <div class="toolbar">
      <button type="button" class="small" disabled={part === 0} onClick={() => onChange(part - 1)}>
        Previous part
      </button>
      <small>
        Part {part + 1} of {parts}
      </small>
      <button type="button" class="small" disabled={part + 1 === parts} onClick={() => onChange(part + 1)}>
        Next part
      </button>
    </div>
  );
}

/** A whole value as JSON, text or hex. It is downloaded as `file`, byte for byte. */
export function Payload({ title, file, value, encoding }: Value & { title: string; file: string }) {
  const { bytes, text, json, best } = useMemo(() => read({ value, encoding }), [value, encoding]);
  const [chosen, choose] = useState({ format: "", part: 0 });
  const formats = json ? ["JSON", "Text", "Hex"] : ["Text", "Hex"];
  const format = formats.includes(chosen.format) ? chosen.format : best;
  const shown = (format === "JSON" && json) || text;
  const parts = Math.ceil((format === "Hex" ? bytes : shown).length / PART);
  const part = Math.min(chosen.part, parts - 1);
  const content = () => {
    if (format === "Hex") return hexDump(bytes, part * PART, PART);
    if (format === "JSON" && parts === 1) return <Json text={shown} />;
    return <Text value={shown.slice(part * PART, (part + 1) * PART)} multiline />;
  };
  return (
    <section class="payload" aria-label={title}>
      <div class="toolbar">
        <h3>{title}</h3>
        <small>{value == null ? "null" : size(bytes.length)}</small>
        {value && (
          <div class="actions">
            <Choice
              label="Format"
              options={formats}
              value={format}
              onChange={(it) => choose({ format: it, part: 0 })}
            />
            <CopyButton text={() => (format === "Hex" ? asHex(bytes) : shown)} />
            <button type="button" class="small" onClick={() => download(file, bytes)}>
              Download
            </button>
          </div>
        )}
      </div>
      {value && (
        <pre key={part} class={format === "Hex" ? "hex" : undefined} tabIndex={0}>
          {content()}
        </pre>
      )}
      {parts > 1 && <Pager part={part} parts={parts} onChange={(it) => choose({ format, part: it })} />}
    </section>
  );
}
