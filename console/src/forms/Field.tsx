import { useId } from "preact/hooks";
import type { ApiError } from "../api";
import type { Schema, Spec } from "../api/catalog";
import { texts } from "../api/http";
import { Problem, Prose } from "../components";
import { label, visible } from "../format";
import { canBeEmpty, choices, isSecret, kindOf } from "./draft";
import type { Look } from "./guided/layout";

interface Props {
  spec: Spec;
  name: string;
  text: string;
  fixed: boolean;
  look?: Look;
  error?: ApiError;
  onText: (text: string) => void;
}

/** The shape of a nested value. */
function example(schema: Schema): unknown {
  if (schema.items) return [example(schema.items)];
  return Object.fromEntries((schema.required ?? []).map((field) => [field, "…"]));
}

function Control({ id, spec, name, text, fixed, error, onText }: Props & { id: string }) {
  const schema = spec.fields[name] ?? {};
  const [kind, secret, preset] = [kindOf(schema), isSecret(spec, name), texts(schema.default).join(", ")];
  const described = { id, name, "aria-describedby": `${id}-help`, "aria-invalid": !!error };
  if (kind === "boolean") {
    const usual = schema.default === true;
    return (
      <input
        {...described}
        type="checkbox"
        checked={text ? text === "true" : usual}
        onChange={({ currentTarget: { checked } }) => onText(checked === usual ? "" : String(checked))}
      />
    );
  }
  if (spec.command.local[name] === "binary") {
    const read = (file?: File) => {
      const reader = new FileReader();
      reader.onload = () => onText(String(reader.result).split(",").at(-1) ?? "");
      if (file) reader.readAsDataURL(file);
    };
    return <input {...described} type="file" required onChange={(it) => read(it.currentTarget.files?.[0])} />;
  }
  if (fixed) return <input {...described} readOnly value={visible(text)} />;
  const common = {
    ...described,
    value: text,
    required: spec.required.includes(name) && !canBeEmpty(spec, name),
    spellcheck: false,
    autocapitalize: "none" as const,
    onInput: (event: Event) => onText((event.currentTarget as HTMLInputElement).value),
  };
  if (choices(schema).length) {
    return (
      <select {...common}>
        <option value="">{preset && `${preset} (default)`}</option>
        {choices(schema).map((choice) => (
          <option key={choice}>{choice}</option>
        ))}
      </select>
    );
  }
  const lines = { array: "One per line", object: "KEY=VALUE, one per line", json: JSON.stringify(example(schema)) }[
    kind
  ];
  if (lines || spec.command.stdin === name || spec.command.local[name] === "text" || text.includes("\n")) {
    return (
      <textarea
        {...common}
        class={secret ? "masked" : undefined}
        autocomplete="off"
        rows={lines ? 2 : 4}
        placeholder={lines}
      />
    );
  }
  return secret ? (
    <input {...common} type="password" autocomplete="new-password" />
  ) : (
    <input {...common} autocomplete="off" placeholder={preset} />
  );
}

/** One input field, drawn from its schema. */
export function Field(props: Props) {
  const { spec, name, fixed, look, text, onText } = props;
  const [id, schema] = [useId(), spec.fields[name] ?? {}];
  const title = look?.label ?? label(name);
  const help = look?.help ?? schema.description?.replaceAll("\n", " ") ?? "";
  const attributes = { id, name, "aria-describedby": `${id}-help`, "aria-invalid": !!props.error };
  const control =
    look?.control && !fixed ? (
      <look.control attributes={attributes} label={title} text={text} onText={onText} />
    ) : (
      <Control id={id} {...props} />
    );
  const inline = kindOf(schema) === "boolean";
  return (
    <div class="field">
      <label for={id}>
        {inline && control}
        {title}
      </label>
      {!inline && control}
      <Problem error={props.error} />
      <small id={`${id}-help`} hidden={fixed || !help}>
        <Prose text={help} />
      </small>
    </div>
  );
}
