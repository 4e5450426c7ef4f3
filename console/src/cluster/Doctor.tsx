import { useEffect, useState } from "preact/hooks";
import { ApiError, call, may, type Output } from "../api";
import { Badge, Dialog, Problem, Prose, Text } from "../components";
import { plural } from "../format";
import { someNames } from "./size";

type Finding = Output<"cluster.doctor">["findings"][number];

/** Nodes with the same finding share its lines. */
function shared(findings: Finding[]) {
  const groups = new Map<string, Finding & { nodes: string[] }>();
  for (const finding of findings) {
    const key = `${finding.check}\n${finding.message}\n${finding.remedy}`;
    const group = groups.get(key) ?? { ...finding, nodes: [] };
    if (finding.node) group.nodes.push(finding.node);
    groups.set(key, group);
  }
  return [...groups.values()];
}

/** It runs once: its checks take seconds, and put load on the nodes. */
function Findings() {
  const [report, setReport] = useState<Output<"cluster.doctor"> | ApiError>();
  useEffect(() => {
    const stop = new AbortController();
    call("cluster.doctor", {}, { signal: stop.signal }).catch(ApiError.from).then(setReport);
    return () => stop.abort();
  }, []);
  if (!report)
    return (
      <div class="loading" role="status">
        Checking every node…
      </div>
    );
  if (report instanceof ApiError) return <Problem error={report} />;
  const problems = ["error", "warning"].flatMap((severity) => report.findings.filter((it) => it.severity === severity));
  return (
    <>
      <p role="status">
        {report.findings.length - problems.length} of {plural(report.findings.length, "check")} passed.
      </p>
      {shared(problems).map(({ nodes, check, severity, message, remedy }, index) => (
        <div key={index}>
          <h3>
            <Text value={[someNames(nodes), check].filter(Boolean).join(": ")} />{" "}
            <Badge tone={severity === "error" ? "bad" : "warn"}>{severity}</Badge>
          </h3>
          <p>
            <Prose text={message} />
          </p>
          {remedy && (
            <p class="muted">
              What to do: <Prose text={remedy} />
            </p>
          )}
        </div>
      ))}
    </>
  );
}

export function Doctor() {
  const [open, setOpen] = useState(false);
  if (!may("cluster.doctor")) return null;
  return (
    <>
      <button type="button" onClick={() => setOpen(true)}>
        Run the doctor
      </button>
      {open && (
        <Dialog title="Doctor" onClose={() => setOpen(false)}>
          <Findings />
        </Dialog>
      )}
    </>
  );
}
