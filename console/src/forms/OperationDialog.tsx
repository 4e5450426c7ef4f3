// Shows what `openOperation` asks for.

import type { Operation, Output } from "../api";
import { catalog, type Spec, type Values } from "../api/catalog";
import { Dialog, toast } from "../components";
import { useStore } from "../store";
import { toDraft } from "./draft";
import { layoutOf } from "./guided/layouts";
import { requested } from "./OperationButton";
import { OperationForm } from "./OperationForm";
import { credentialsIn } from "./Result";

/** Changes that are made for the sake of their output. */
const ANSWERING = [
  "vm.exec",
  "beam.call",
  "beam.load",
  "tls.issue",
  "user.client-config",
  "user.invite",
  "lease.grant",
  "lock.acquire",
];

const close = () => requested.set(null);
// The browser's Back button works behind a dialog.
addEventListener("hashchange", close);

function staysOpen(spec: Spec, output: unknown): boolean {
  if (spec.name === "backup.list") return false;
  // What volumes stream is only their progress.
  if (spec.idempotency === "read" || (spec.streams && !spec.name.startsWith("volume."))) return true;
  return ANSWERING.includes(spec.name) || credentialsIn(output).length > 0;
}

export function OperationDialog() {
  const request = useStore(requested);
  const spec = request && catalog.get(request.operation);
  if (!spec) return null;
  const initial = toDraft(spec, request.input ?? {});
  const fixed = Object.keys(initial).filter((field) => initial[field] && spec.path.includes(`{${field}}`));
  const layout = layoutOf(spec.name, initial);
  if (layout && initial.name && !fixed.length) fixed.push("name");
  const onDone = (output: unknown, input: Values) => {
    if (!staysOpen(spec, output)) {
      close();
      const names = fixed.length ? fixed.map((field) => initial[field]) : [Object(output).name ?? ""];
      toast(`Done: ${[...spec.command.words, ...names].join(" ")}`);
    }
    request.onDone?.(output as Output<Operation>, input);
  };
  return (
    <Dialog key={spec.name} title={layout?.title ?? spec.summary} onClose={close}>
      <OperationForm
        spec={spec}
        initial={initial}
        fixed={fixed}
        prominent={request.fields}
        layout={layout}
        runAtOnce={!layout && spec.idempotency === "read" && spec.required.every((field) => initial[field])}
        once={spec.idempotency !== "read"}
        onDone={onDone}
      />
    </Dialog>
  );
}
