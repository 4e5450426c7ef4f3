import { type Output, useLive } from "../../api";
import { Badge, type Column, Link, Loaded, Page } from "../../components";
import { useQuery } from "../../router";
import { ListPage, numberColumn, Payload, Select, textColumn } from "../shared";

const COLUMNS: Column<Output<"schema.list">["subjects"][number]>[] = [
  textColumn("Subject", (it) => it.name, { cell: (it) => <Link to={["schemas", it.name]} />, width: 200, grow: 3 }),
  textColumn("Type", (it) => it.schema_type),
  textColumn("Compatibility", (it) => it.compatibility),
  textColumn("Mode", (it) => it.mode),
  numberColumn("Version", (it) => it.version, String),
  numberColumn("ID", (it) => it.id, String),
];

export function Schemas() {
  const live = useLive("schema.list", { stale: true });
  const hint = `Serializers register their schemas at \`${location.origin}/schema-registry\`.`;
  return <ListPage title="Schemas" live={live} rows={live.data?.subjects} columns={COLUMNS} hint={hint} />;
}

export function Schema({ name }: { name: string }) {
  const live = useLive("schema.show", { subject: name, at: Number(useQuery("version")[0]) || undefined, stale: true });
  return (
    <Page title={name} status={live.data && <Badge>{live.data.schema_type}</Badge>}>
      <Loaded live={live}>
        {(it) => (
          <>
            <div class="toolbar">
              <Select
                label="Version"
                name="version"
                options={it.versions.toReversed().map((version) => [String(version), `Version ${version}`])}
              />
              <span class="muted">Records name it by the id {it.id}</span>
            </div>
            <h2 class="visually-hidden">Version {it.version}</h2>
            <Payload title="Schema" file={`${name}-${it.version}`} value={it.schema} encoding="text" />
          </>
        )}
      </Loaded>
    </Page>
  );
}
