import { may, useLive } from "../api";
import { Loaded, Page, Stat, Text } from "../components";
import { useStale } from "../components/Loaded";
import { count, mebibytes, plural } from "../format";
import { Doctor } from "./Doctor";
import { RecentEvents } from "./Events";
import { Health, type Status } from "./Health";
import { Load } from "./Load";
import { Peers } from "./Peers";
import { useWaitFor } from "./size";

function Figures({ status: { nodes, meta, topics, vms, answered_by } }: { status: Status }) {
  const leaders = topics.flatMap((topic) => topic.leaders);
  const leaderless = leaders.filter((leader) => !leader).length;
  const running = vms.filter((vm) => vm.state === "Running");
  return (
    <div class="stats">
      <Stat label="Nodes ready" value={`${nodes.filter((node) => node.state === "ready").length} of ${nodes.length}`}>
        as seen from <Text value={answered_by} />
      </Stat>
      <Stat label="Leader" value={<Text value={meta.leader ?? "none"} />}>
        term {count(meta.term)}
      </Stat>
      <Stat label="Topics" value={count(topics.length)}>
        {plural(leaders.length, "partition")}
        {leaderless > 0 && `, ${count(leaderless)} without a leader`}
      </Stat>
      <Stat label="VMs running" value={vms.length ? `${count(running.length)} of ${count(vms.length)}` : "0"}>
        {running.length > 0 && `with ${mebibytes(running.reduce((sum, vm) => sum + vm.memory_mib, 0))} of memory`}
      </Stat>
    </div>
  );
}

export function Overview() {
  const live = useLive("cluster.status", {}, 2000);
  const waits = useWaitFor(live);
  const stale = useStale(live);
  return (
    <Page title="Overview" actions={<Doctor />}>
      <Loaded live={live}>
        {(status) => (
          <>
            <Health status={status} stale={stale} />
            <Figures status={status} />
          </>
        )}
      </Loaded>
      <Load waits={waits} />
      <div class="columns">
        <Peers waits={waits} />
        {may("topic.consume", "muster.events") && <RecentEvents />}
      </div>
    </Page>
  );
}
