//! The end of the demo: SQL over the shop's orders, if this build has the query engine.

use operations::outputs::QueryItem;
use rpc::human;
use serde_json::{Value, json};

use super::{Demo, in_background, told};
use crate::dev::api_flag;
use crate::requests::SqlQuery;
use crate::terminal;

const QUERY: &str = r#"select version, node, count(*) as orders from "shop-orders" group by 1, 2 order by 1, 2"#;

impl Demo {
    /// Returns the last of the things to try.
    pub(super) fn show_query(&self) -> anyhow::Result<String> {
        let command = format!("{} sql '{QUERY}'{}", terminal::program(), api_flag(self.plan.layout.first().api));
        if !crate::sql::ENGINE.is_available() {
            return Ok(format!(
                "\nThis build has no query engine. After `make sql` in its checkout, try:\n  {command}"
            ));
        }
        let items = self.cluster.client.request_stream(&SqlQuery { query: QUERY, as_text: true }).map_err(told)?;
        let items = in_background("sql.query", items)?;
        let mut names = Vec::new();
        let mut rows = Vec::new();
        while let Some(item) = self.receive(&items)? {
            let item: QueryItem = item.map_err(told)?;
            names.extend(item.columns.into_iter().flatten().map(|column| column.name));
            rows.extend(item.rows.into_iter().flatten().map(|row| row.iter().map(cell).collect::<Vec<_>>()));
        }
        let table = human::table(&names.iter().map(String::as_str).collect::<Vec<_>>(), &rows);
        let fields = json!({ "query": QUERY, "columns": names, "rows": rows });
        self.told.step("query", fields, &format!("{QUERY}\n{table}"))?;
        Ok(format!("  {command}"))
    }
}

fn cell(value: &Value) -> String {
    human::one_line(value.as_str().unwrap_or_default())
}
