import { type Output, useLive } from "../../api";
import { Card, type Column, Facts, Loaded, OperationButton, Page, Table } from "../../components";
import { bytes } from "../../format";
import { NoRows, numberColumn, textColumn } from "../shared";

const COLUMNS: Column<Output<"tier.status">["topics"][number]>[] = [
  textColumn("Topic", (it) => it.name),
  numberColumn("On disk", (it) => it.local_bytes, bytes),
  numberColumn("In store", (it) => it.stored_bytes, bytes),
  numberColumn("To upload", (it) => it.pending_bytes, bytes),
];

export function Tiers() {
  const live = useLive("tier.status", {});
  const configure = (
    <OperationButton operation="tier.configure" fields={["endpoint", "region", "keys_secret", "passphrase_secret"]}>
      Set store
    </OperationButton>
  );
  const empty = <NoRows what="tiered topics" hint="Set a store, and then `remote.storage.enable=true` for a topic." />;
  return (
    <Page title="Tiered storage" actions={configure}>
      <Loaded live={live}>
        {({ settings, topics, problems }) => (
          <>
            <Card title="Store">
              <Facts
                facts={{
                  Location: settings?.store ?? "None",
                  Encrypted: settings && (settings.passphrase_secret ? "Yes" : "No"),
                  Problems: problems.join(". "),
                }}
              />
            </Card>
            <Table label="Tiered topics" rows={topics} columns={COLUMNS} rowKey={(it) => it.name} empty={empty} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
