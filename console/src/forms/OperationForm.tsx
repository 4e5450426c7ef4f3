// The form of any operation, drawn from its schema.

import { useEffect, useRef, useState } from "preact/hooks";
import { session } from "../api";
import type { Spec, Values } from "../api/catalog";
import { Age, CopyButton, Loaded, Problem, Prose, Text } from "../components";
import { label } from "../format";
import { Consequences, destroys } from "./Consequences";
import { commandLine, curl } from "./commands";
import type { Draft } from "./draft";
import { EDITORS } from "./editors";
import { Field } from "./Field";
import { type Layout, textOf, withText } from "./guided/layout";
import { Result } from "./Result";
import { toChange, useCurrent } from "./useCurrent";
import { useRun } from "./useRun";

/** A form with more fields folds the optional ones away. */
const UNFOLDED_MAX = 7;

interface Props {
  spec: Spec;
  initial: Draft;
  /** Fields that cannot be changed. */
  fixed?: string[];
  prominent?: string[];
  layout?: Layout;
  /** For the rows of the result. */
  filter?: string;
  runAtOnce?: boolean;
  /** The result takes the place of the form. */
  once?: boolean;
  onDraft?: (draft: Draft) => void;
  onDone?: (output: unknown, input: Values) => void;
}

function Equivalents({ spec, input }: { spec: Spec; input: Values }) {
  const forms = { "Command line": commandLine(spec, input), curl: curl(spec, input, session.value?.mode !== "off") };
  return (
    <div class="stack">
      {Object.entries(forms).map(([title, text]) => (
        <div key={title} class="equivalent" role="group" aria-label={`As ${title}`}>
          <small>{title}</small>
          <CopyButton text={text} />
          <pre>
            <Text value={text} multiline max={2000} />
          </pre>
        </div>
      ))}
    </div>
  );
}

/** The fields that are shown at once, and the others under their titles. */
function arrange({ spec, prominent, layout }: Props, initial: Draft) {
  const all = Object.keys(spec.fields).filter((name) => !layout?.hidden?.includes(name));
  const optional = prominent ?? (all.length > UNFOLDED_MAX ? [] : all);
  const wanted = new Set([...spec.command.positional, ...spec.required, ...optional, ...Object.keys(initial)]);
  const shown = layout?.main ?? [...wanted].filter((name) => all.includes(name));
  const sections = Object.entries({ ...layout?.folded, "More options": /./ });
  const titleOf = (name: string) => sections.find(([, names]) => names.test(name))?.[0];
  const folded = sections.map(([title]) => ({
    title,
    names: all.filter((name) => !shown.includes(name) && titleOf(name) === title),
  }));
  return { shown, folded: folded.filter((it) => it.names.length > 0) };
}

export function OperationForm(props: Props) {
  const { spec, layout, fixed = [] } = props;
  const [initial] = useState(props.initial);
  const [typed, setTyped] = useState({ ...layout?.preset, ...initial });
  const [saves, setSaves] = useState(0);
  const run = useRun(spec, (output) => {
    setSaves(saves + 1);
    props.onDone?.(output, input);
  });
  // A button that brings values of its own, such as one setting of a topic, changes only those.
  const changesAll = Object.keys(initial).every((name) => name === "name");
  const editor = changesAll && (initial.name || !EDITORS[spec.name]?.alsoCreates) ? EDITORS[spec.name] : undefined;
  const current = useCurrent(spec, editor, typed.name ?? "", saves);
  const draft = { ...current.draft, ...typed };
  const { shown, folded } = arrange(props, { ...initial, ...current.draft });
  const { input, error: unreadable } = toChange(spec, editor, current.draft ?? {}, draft);
  const form = useRef<HTMLFormElement>(null);
  const submit = (event?: Event) => {
    event?.preventDefault();
    if (unreadable) run.fail(unreadable);
    else if (current.draft && !run.running) run.start(input);
  };
  useEffect(() => {
    if (props.runAtOnce) submit();
  }, []);
  useEffect(() => {
    const wrong = form.current?.querySelector<HTMLElement>("[aria-invalid=true]");
    wrong?.closest("details")?.setAttribute("open", "");
    wrong?.focus();
  }, [run.error]);
  const culprit = run.error?.field?.split(/[.[]/)[0] ?? "";
  const field = (name: string) => {
    const onText = (text: string) => {
      setTyped({ ...typed, ...withText(draft, name, text) });
      props.onDraft?.({ ...draft, [name]: text });
    };
    return (
      <Field
        key={name}
        spec={spec}
        name={name}
        look={layout?.looks[name]}
        text={textOf(draft, name)}
        fixed={fixed.includes(name)}
        error={culprit === name ? run.error : undefined}
        onText={onText}
      />
    );
  };
  const isDangerous = destroys(spec) && !layout;
  const isPlaced = [...shown, ...folded.flatMap((it) => it.names)].includes(culprit);
  const title = run.running ? "Running…" : run.stopped ? "Stopped" : "Done";
  const result = run.output !== undefined && <Result title={title} output={run.output} filter={props.filter} />;
  if (props.once && run.at) return <>{result}</>;
  return (
    <div class="operation">
      <form class="stack" ref={form} onSubmit={submit}>
        {isDangerous && !run.at ? (
          <Consequences spec={spec} input={input} />
        ) : (
          <p class="muted">
            <Prose text={layout?.intro ?? spec.docs.replaceAll("\n", " ")} />
          </p>
        )}
        {shown.filter((name) => current.draft || name === "name").map(field)}
        {!current.draft && <Loaded live={{ error: current.error, everyMs: 0 }}>{() => null}</Loaded>}
        {current.draft &&
          folded.map(({ title, names }) => (
            <details key={title}>
              <summary>
                {title}
                {names.some((name) => draft[name]) && (
                  <small> · {names.filter((name) => draft[name]).length} set</small>
                )}
              </summary>
              <div class="stack">{names.map(field)}</div>
            </details>
          ))}
        {!isPlaced && <Problem error={run.error} />}
        <div class="toolbar">
          <button type="submit" class={isDangerous ? "primary danger" : "primary"} aria-disabled={run.running}>
            {layout?.submit ?? (spec.idempotency === "read" ? "Run" : label(spec.name.split(".").at(-1) ?? ""))}
          </button>
          {run.running && (
            <button type="button" onClick={run.stop}>
              Stop waiting
            </button>
          )}
          {run.at && (
            <small>
              Answered <Age at={run.at} />
            </small>
          )}
        </div>
      </form>
      {layout ? (
        <details>
          <summary>As a command</summary>
          <Equivalents spec={spec} input={input} />
        </details>
      ) : (
        <Equivalents spec={spec} input={input} />
      )}
      {result}
    </div>
  );
}
