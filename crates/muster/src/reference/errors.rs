//! docs/reference/errors.md

use base::ErrorCode;
use frontends::rest::status_of;

use crate::terminal::exit_status;

#[test]
fn codes() {
    let row = |code: &ErrorCode| {
        let (http, exit, remedy) = (status_of(*code), exit_status(*code), super::sentence(rpc::remedy(*code)));
        format!("| `{code}` | {http} | {exit} | {} | {remedy} |", code.meaning())
    };
    let mut codes = ErrorCode::ALL.to_vec();
    codes.sort_by_key(|code| code.as_str());
    let rows: Vec<String> = codes.iter().map(row).collect();
    let head = "| code | HTTP | exit | meaning | what to do |\n|---|---|---|---|---|";
    super::check("errors", "codes", &format!("{head}\n{}", rows.join("\n")));
}

#[test]
fn statuses() {
    let rows = frontends::rest::refusals().map(|(status, code, when)| match code {
        Some(code) => format!("| {status} | `{code}` | {} |", super::sentence(&when)),
        None => format!("| {status} | | {} |", super::sentence(&when)),
    });
    let head = "| HTTP | code | when |\n|---|---|---|";
    super::check("errors", "statuses", &format!("{head}\n{}", rows.collect::<Vec<_>>().join("\n")));
}
