import { Card, type Column, Facts, Table } from "../../components";
import { NoRows, numberColumn, textColumn } from "../shared";
import type { Inspected } from "./App";

export function Routes({ app }: { app: Inspected }) {
  const certificate = (route: string) => app.certificates.find((it) => it.host === route.split("/")[0]);
  const columns: Column<string>[] = [
    textColumn("Host and path", (route) => route, { width: 220, grow: 2 }),
    numberColumn("Replica port", () => app.http_port, String, 110),
    textColumn("TLS", () => app.tls),
    textColumn("Certificate expires", (route) => certificate(route)?.expires, { width: 210 }),
  ];
  const empty = <NoRows what="HTTP routes" hint={`Add one with \`muster app deploy ${app.name} --host HOST\`.`} />;
  return (
    <>
      <Card title="Addresses">
        <Facts facts={{ "From VMs and apps": `${app.name}.muster`, "On every node": app.publish.join(", ") }} />
      </Card>
      <Card title="HTTP routes">
        <Table label="HTTP routes" rows={app.host} columns={columns} rowKey={(route) => route} empty={empty} />
      </Card>
    </>
  );
}
