import type { ComponentChildren } from "preact";
import { type Input, may, type Operation, type Output } from "../api";
import type { Values } from "../api/catalog";
import { Store } from "../store";

export interface Request<O extends Operation = Operation> {
  operation: O;
  /** Values to begin with. Those in the operation's path name the object, and cannot be changed. */
  input?: Partial<Input<O>>;
  /** The optional fields to show at once. The others are under "More options". */
  fields?: string[];
  onDone?: (output: Output<O>, input: Input<O>) => void;
}

export const requested = new Store<Request | null>(null);

/** Opens an operation's form in a dialog. If the operation deletes something, the form says what goes with it. */
export function openOperation<O extends Operation>(request: Request<O>) {
  requested.set(request as unknown as Request);
}

type Props<O extends Operation> = Request<O> & { class?: string; children: ComponentChildren };

/** A button for `openOperation`, unless the user's roles do not allow the call. */
export function OperationButton<O extends Operation>({ class: kind, children, ...request }: Props<O>) {
  if (!may(request.operation, request.input as Values)) return null;
  return (
    <button type="button" class={kind} onClick={() => openOperation(request)}>
      {children}
    </button>
  );
}
