import { type Output, useLive } from "../../api";
import { Dialog, Facts, Loaded, OperationButton, Text } from "../../components";
import { bytes, count } from "../../format";
import { State } from "../shared";

function facts({ process, ...it }: Output<"beam.inspect">) {
  return {
    Name: process.name,
    Label: process.label,
    Status: <State value={process.status} />,
    Application: it.application,
    "Initial call": process.initial_call,
    Memory: bytes(process.memory_bytes),
    Binaries: bytes(process.binary_bytes),
    Reductions: count(process.reductions),
    Queue: count(process.queue),
    Parent: it.parent,
    Links: it.links.join(", "),
    Monitors: it.monitors.join(", "),
    "Monitored by": it.monitored_by.join(", "),
    Stack: it.stack.length > 0 && (
      <pre>
        <Text value={it.stack.join("\n")} multiline />
      </pre>
    ),
  };
}

export function ProcessDialog({ onClose, ...input }: { cluster: string; process: string; onClose: () => void }) {
  return (
    <Dialog title={input.process} onClose={onClose} wide>
      <Loaded live={useLive("beam.inspect", input)}>
        {(it) => (
          <>
            <Facts facts={facts(it)} />
            <div class="actions">
              <OperationButton operation="beam.state" input={input}>
                Show state
              </OperationButton>
              <OperationButton operation="beam.send" input={input}>
                Send message
              </OperationButton>
              <OperationButton operation="beam.suspend" input={input}>
                Suspend
              </OperationButton>
              <OperationButton operation="beam.resume" input={input}>
                Resume
              </OperationButton>
              <OperationButton operation="beam.restart" input={input} onDone={onClose}>
                Restart
              </OperationButton>
              <OperationButton class="danger" operation="beam.kill" input={input} onDone={onClose}>
                Kill
              </OperationButton>
            </div>
          </>
        )}
      </Loaded>
    </Dialog>
  );
}
