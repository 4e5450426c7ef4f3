import { OperationButton, Page, Tabs } from "../../components";
import { href, navigate, useQuery } from "../../router";
import { Charts } from "./Charts";
import { Nodes } from "./Nodes";
import { ProcessDialog } from "./ProcessDialog";
import { Processes, Supervisors } from "./Processes";
import { Ports, Tables } from "./Resources";

export function Cluster({ name: cluster }: { name: string }) {
  const [process, setProcess] = useQuery("process");
  const actions = (
    <>
      <OperationButton operation="beam.call" input={{ cluster }}>
        Call function
      </OperationButton>
      <OperationButton
        operation="beam.trace"
        input={{ cluster }}
        fields={["process", "returns", "sends", "receives", "spawns", "gc", "count", "duration_s", "node"]}
      >
        Trace
      </OperationButton>
      <OperationButton operation="beam.load" input={{ cluster }}>
        Load module
      </OperationButton>
      <OperationButton
        class="danger"
        operation="beam.detach"
        input={{ name: cluster }}
        onDone={() => navigate(href(["erlang"]))}
      >
        Detach
      </OperationButton>
    </>
  );
  return (
    <Page title={cluster} actions={actions}>
      <Tabs
        tabs={{
          Nodes: <Nodes cluster={cluster} />,
          History: <Charts cluster={cluster} />,
          Processes: <Processes cluster={cluster} />,
          Supervisors: <Supervisors cluster={cluster} />,
          Tables: <Tables cluster={cluster} />,
          Ports: <Ports cluster={cluster} />,
        }}
      />
      {process && <ProcessDialog key={process} cluster={cluster} process={process} onClose={() => setProcess("")} />}
    </Page>
  );
}
