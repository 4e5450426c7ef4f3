import { useLive } from "../../api";
import { Badge, Loaded, OperationButton, Page, Problem, Tabs } from "../../components";
import { bytes, plural } from "../../format";
import { href, navigate } from "../../router";
import { GroupTable } from "../groups/Groups";
import { Messages } from "./Messages";
import { isOwnTopic } from "./own";
import { Partitions } from "./Partitions";
import { Settings } from "./Settings";

export function Topic({ name }: { name: string }) {
  const live = useLive("topic.describe", { name, stale: true });
  if (!live.data && live.error)
    return (
      <Page title={name}>
        <Problem error={live.error} />
      </Page>
    );
  const topic = live.data?.topic;
  const isOwn = topic?.system ?? isOwnTopic(name);
  const status = topic && (
    <>
      {isOwn && <Badge>System</Badge>}
      <span class="muted">
        {plural(topic.partitions, "partition")} · {plural(topic.voters_min, "replica")} · {bytes(live.data?.size_bytes)}
      </span>
    </>
  );
  const actions = (
    <>
      {name !== "muster.events" && name !== "muster.audit" && (
        <OperationButton
          class="danger"
          operation="topic.delete"
          input={{ name }}
          onDone={() => navigate(href(["topics"]))}
        >
          Delete
        </OperationButton>
      )}
      <button type="button" onClick={() => navigate(href(["sql"], { query: `select * from "${name}" limit 100` }))}>
        Query
      </button>
      <OperationButton operation="topic.configure" input={{ name }}>
        Edit
      </OperationButton>
      {!isOwn && (
        <OperationButton class="primary" operation="topic.produce" input={{ name }} fields={["key", "value", "header"]}>
          Produce
        </OperationButton>
      )}
    </>
  );
  const tabs = {
    // Messages do not wait for the description, which asks every node.
    Messages: (
      <Messages
        name={name}
        partitions={topic?.partitions ?? 0}
        hasIndex={/true/i.test(topic?.config["query.index"] ?? "")}
      />
    ),
    Partitions: <Loaded live={live}>{(it) => <Partitions {...it} />}</Loaded>,
    "Consumer groups": <GroupTable topic={name} />,
    Settings: <Loaded live={live}>{(it) => <Settings {...it} />}</Loaded>,
  };
  return (
    <Page title={name} status={status} actions={actions}>
      <Tabs tabs={tabs} />
    </Page>
  );
}
