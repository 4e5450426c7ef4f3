// Asks for tables, for columns and for a count, with the URL and the three queries in its arguments.
const { Pool } = require("pg");

async function main(connectionString, tables, columns, count) {
  const pool = new Pool({ connectionString });
  const names = async (text, values) => (await pool.query({ text, values, rowMode: "array" })).rows.join(" ");
  console.log(await names(tables));
  console.log(await names(columns, ["orders"]));
  console.log((await pool.query(count, [0, ["de", "it"], new Date(0)])).rows[0].count);
  await pool.end();
}

main(...process.argv.slice(2));
