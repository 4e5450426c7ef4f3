import type { ComponentType } from "preact";
import type { Operation } from "../api";
import type { IconName } from "../components/Icon";
import { App } from "./apps/App";
import { Apps } from "./apps/Apps";
import { Audit } from "./audit/Audit";
import { Backups } from "./backups/Backups";
import { Balance } from "./balance/Balance";
import { Cluster } from "./erlang/Cluster";
import { Clusters } from "./erlang/Clusters";
import { Group } from "./groups/Group";
import { Groups } from "./groups/Groups";
import { Images } from "./images/Images";
import { Job } from "./jobs/Job";
import { Jobs } from "./jobs/Jobs";
import { Keys } from "./keys/Keys";
import { Links } from "./links/Links";
import { Schema, Schemas } from "./schemas/Schemas";
import { Secrets } from "./secrets/Secrets";
import { Sql } from "./sql/Sql";
import { Tasks } from "./tasks/Tasks";
import { Templates } from "./templates/Templates";
import { Tiers } from "./tiers/Tiers";
import { Topic } from "./topics/Topic";
import { Topics } from "./topics/Topics";
import { User } from "./users/User";
import { Users } from "./users/Users";
import { Vm } from "./vms/Vm";
import { Vms } from "./vms/Vms";
import { Volume } from "./volumes/Volume";
import { Volumes } from "./volumes/Volumes";
import { Webhooks } from "./webhooks/Webhooks";

export interface View {
  /** The first part of its links. */
  path: string;
  title: string;
  icon: IconName;
  section: "Cluster" | "Data" | "Compute" | "Manage";
  /** It is offered to those who may call this. */
  needs: Operation;
  /** For `#/PATH`. */
  list: ComponentType;
  /** For `#/PATH/NAME`. */
  detail?: ComponentType<{ name: string }>;
}

/** The views of what runs on the cluster, in the order of the navigation. */
export const views: View[] = [
  {
    path: "topics",
    title: "Topics",
    icon: "topics",
    section: "Data",
    needs: "topic.list",
    list: Topics,
    detail: Topic,
  },
  { path: "sql", title: "SQL", icon: "sql", section: "Data", needs: "sql.query", list: Sql },
  {
    path: "groups",
    title: "Consumer groups",
    icon: "groups",
    section: "Data",
    needs: "group.lag",
    list: Groups,
    detail: Group,
  },
  {
    path: "schemas",
    title: "Schemas",
    icon: "schemas",
    section: "Data",
    needs: "schema.list",
    list: Schemas,
    detail: Schema,
  },
  { path: "keys", title: "Keys and locks", icon: "keys", section: "Data", needs: "kv.list", list: Keys },
  { path: "apps", title: "Apps", icon: "apps", section: "Compute", needs: "app.list", list: Apps, detail: App },
  { path: "jobs", title: "Jobs", icon: "jobs", section: "Compute", needs: "job.list", list: Jobs, detail: Job },
  { path: "vms", title: "Virtual machines", icon: "vms", section: "Compute", needs: "vm.list", list: Vms, detail: Vm },
  { path: "images", title: "Images", icon: "images", section: "Compute", needs: "image.list", list: Images },
  {
    path: "templates",
    title: "Templates",
    icon: "templates",
    section: "Compute",
    needs: "template.list",
    list: Templates,
  },
  {
    path: "volumes",
    title: "Volumes",
    icon: "volumes",
    section: "Compute",
    needs: "volume.list",
    list: Volumes,
    detail: Volume,
  },
  {
    path: "erlang",
    title: "Erlang clusters",
    icon: "erlang",
    section: "Compute",
    needs: "beam.list",
    list: Clusters,
    detail: Cluster,
  },
  { path: "balance", title: "Balance", icon: "balance", section: "Cluster", needs: "cluster.balance", list: Balance },
  { path: "tasks", title: "Tasks", icon: "tasks", section: "Cluster", needs: "process.top", list: Tasks },
  {
    path: "users",
    title: "Users and ACLs",
    icon: "users",
    section: "Manage",
    needs: "user.list",
    list: Users,
    detail: User,
  },
  { path: "backups", title: "Backups", icon: "backups", section: "Manage", needs: "backup.status", list: Backups },
  { path: "secrets", title: "Secrets", icon: "secrets", section: "Manage", needs: "secret.list", list: Secrets },
  { path: "tiers", title: "Tiered storage", icon: "tiers", section: "Manage", needs: "tier.status", list: Tiers },
  { path: "links", title: "Links", icon: "links", section: "Manage", needs: "link.list", list: Links },
  { path: "webhooks", title: "Webhooks", icon: "webhooks", section: "Manage", needs: "webhook.list", list: Webhooks },
  { path: "audit", title: "Audit", icon: "audit", section: "Manage", needs: "audit.list", list: Audit },
];
