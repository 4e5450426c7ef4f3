import { type Output, useLive } from "../../api";
import { Card, Facts, Link, Loaded, OperationButton, Page, Prose, Stat, Tabs, Text } from "../../components";
import { duration, label, mebibytes, plural } from "../../format";
import { href, navigate } from "../../router";
import { State } from "../shared";
import { VolumeTable } from "../volumes/Volumes";
import { History } from "./History";
import { Metrics } from "./Metrics";
import { Placement } from "./Placement";
import { settingFacts } from "./settings";
import { Terminal } from "./Terminal";
import { hasGuest, PowerButton } from "./Vms";
import "./vms.css";

type Inspected = Output<"vm.inspect">;

function Summary({ vm }: { vm: Inspected }) {
  const limits = Object.entries(vm.host?.limits ?? {}).map(([name, it]) => [
    label(name),
    <Prose key={name} text={it.detail} />,
  ]);
  const facts = {
    Image: vm.image,
    ...settingFacts(vm.settings ?? {}),
    "Last exit": vm.exit_reason,
    "Exit code": vm.exit_code,
    "Console topic": <Link to={["topics", vm.console_topic]} />,
  };
  return (
    <>
      <div class="stats">
        <Stat label={`${vm.state} for`} value={duration(vm.unreachable_ms ?? vm.phase_ms)}>
          created {duration(vm.age_ms)} ago
        </Stat>
        <Stat label="Node" value={<Text value={vm.node ?? "–"} />}>
          {vm.failover === "yes" ? "fails over" : "no failover"}
        </Stat>
        <Stat label="Size" value={mebibytes(vm.memory_mib)}>
          {plural(vm.cpus, "CPU")}
        </Stat>
        <Stat label="Starts" value={vm.incarnation}>
          {vm.restarts > 0 && `${vm.restarts} in a row ended within a minute`}
        </Stat>
      </div>
      <Metrics name={vm.name} />
      <div class="columns">
        <Card title="Settings">
          <Facts facts={facts} />
        </Card>
        {vm.host && (
          <Card title="Limits on its host">
            <Facts facts={Object.fromEntries(limits)} />
          </Card>
        )}
      </div>
    </>
  );
}

function Details({ vm }: { vm: Inspected }) {
  const trouble = vm.host_error
    ? `Its node does not answer: ${vm.host_error}`
    : vm.host?.paused && `Paused: ${vm.host.paused}`;
  const tabs = {
    Summary: <Summary vm={vm} />,
    Terminal: <Terminal vm={vm} />,
    History: <History name={vm.name} />,
    "Why here": <Placement name={vm.name} />,
    Volumes: <VolumeTable vm={vm.name} mounts={vm.settings?.volume} />,
  };
  return (
    <>
      {trouble && (
        <p class="notice warn">
          <Prose text={trouble} />
        </p>
      )}
      {vm.reason && (
        <p class={`notice sentence ${{ Failed: "bad", Pending: "warn" }[vm.phase] ?? "neutral"}`}>
          <Prose text={vm.reason} />
        </p>
      )}
      <Tabs tabs={tabs} />
    </>
  );
}

export function Vm({ name }: { name: string }) {
  const live = useLive("vm.inspect", { name, stale: true });
  const vm = live.data;
  const actions = vm && (
    <>
      <PowerButton {...vm} />
      {vm.state === "Running" && (
        <OperationButton operation="vm.suspend" input={{ name }}>
          Suspend
        </OperationButton>
      )}
      {hasGuest(vm) && (
        <OperationButton operation="vm.restart" input={{ name }}>
          Restart
        </OperationButton>
      )}
      <OperationButton operation="vm.update" input={{ name }}>
        Edit
      </OperationButton>
      <OperationButton class="danger" operation="vm.delete" input={{ name }} onDone={() => navigate(href(["vms"]))}>
        Delete
      </OperationButton>
    </>
  );
  return (
    <Page
      title={name}
      status={
        <>
          <State value={vm?.state} />
          <State value={vm?.health} />
        </>
      }
      actions={actions}
    >
      <Loaded live={live}>{(it) => <Details vm={it} />}</Loaded>
    </Page>
  );
}
