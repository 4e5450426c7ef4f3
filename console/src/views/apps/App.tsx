import { type Output, useLive } from "../../api";
import { Card, Facts, Loaded, OperationButton, Page, Prose, Stat, Tabs, Text } from "../../components";
import { duration, mebibytes, plural } from "../../format";
import { href, navigate } from "../../router";
import { State } from "../shared";
import { settingFacts } from "../vms/settings";
import { Logs } from "./Logs";
import { Replicas } from "./Replicas";
import { Revisions } from "./Revisions";
import { Rollout } from "./Rollout";
import { Routes } from "./Routes";
import "./apps.css";

export type Inspected = Output<"app.inspect">;

function Summary({ app }: { app: Inspected }) {
  const facts = {
    ...settingFacts(app.settings),
    "Ready port": app.ready_port,
    "Ready path": app.ready_path,
    "Ready timeout": `${app.ready_timeout_ms / 1000} s`,
    "Drain timeout": `${app.drain_timeout_ms / 1000} s`,
    "Sleep after": app.sleep_after,
    Replicas: app.max_replicas && `${app.min_replicas} to ${app.max_replicas}`,
    "Consumer group": app.consumer_group,
    Redirects: app.redirect?.join(", "),
    "Stop first": app.stop_first && "yes",
  };
  return (
    <>
      <div class="stats">
        <Stat label="Ready" value={`${app.ready}/${app.replicas}`}>
          replicas of any revision
        </Stat>
        <Stat label="Revision" value={app.revision}>
          <Text value={app.image} />
        </Stat>
        <Stat label="Replica size" value={mebibytes(app.memory_mib)}>
          {plural(app.cpus, "CPU")}
        </Stat>
        <Stat label="Age" value={duration(app.age_ms)} />
      </div>
      <Replicas app={app} />
      <Card title="Settings">
        <Facts facts={facts} />
      </Card>
    </>
  );
}

function Details({ app }: { app: Inspected }) {
  const certificates = app.certificates.filter((it) => it.problem);
  const problems = [...app.problems, ...certificates.map((it) => `Certificate for ${it.host}: ${it.problem}`)];
  const tabs = {
    Summary: <Summary app={app} />,
    Logs: <Logs app={app} />,
    Revisions: <Revisions app={app} />,
    Routes: <Routes app={app} />,
  };
  return (
    <>
      {app.reason && (
        <p class={`notice sentence ${app.state === "failed" ? "bad" : "warn"}`}>
          <Prose text={app.reason} />
        </p>
      )}
      {app.scaled_because && (
        <p class="notice">
          <Text value={`Scaled to ${plural(app.replicas, "replica")}, because ${app.scaled_because}.`} />
        </p>
      )}
      {problems.map((problem) => (
        <p key={problem} class="notice warn">
          <Prose text={problem} />
        </p>
      ))}
      <Rollout app={app} />
      <Tabs tabs={tabs} />
    </>
  );
}

export function App({ name }: { name: string }) {
  const live = useLive("app.inspect", { name, stale: true });
  const app = live.data;
  const actions = app && app.state !== "deleting" && (
    <>
      <OperationButton operation="app.scale" input={{ name, replicas: app.min_replicas }}>
        Scale
      </OperationButton>
      <OperationButton operation="app.deploy" input={{ name }}>
        Edit
      </OperationButton>
      <OperationButton operation="app.restart" input={{ name }}>
        Restart
      </OperationButton>
      {app.host.length > 0 && (
        <OperationButton operation="app.maintenance" input={{ name, mode: app.maintenance ? "off" : "on" }}>
          Maintenance
        </OperationButton>
      )}
      {app.revisions.length > 1 && (
        <OperationButton operation="app.rollback" input={{ name }}>
          Roll back
        </OperationButton>
      )}
      <OperationButton class="danger" operation="app.delete" input={{ name }} onDone={() => navigate(href(["apps"]))}>
        Delete
      </OperationButton>
    </>
  );
  return (
    <Page title={name} status={<State value={app?.state} />} actions={actions}>
      <Loaded live={live}>{(it) => <Details app={it} />}</Loaded>
    </Page>
  );
}
