//! Lists that are too long for one answer, read to their end.
//!
//! A node bounds what it answers at once, and says in `next` where the list goes on. Whoever types `muster kv list` wants
//! all of it, or as much as `--limit` says.

use rpc::{OpError, Pages, Spec};
use serde_json::Value;

/// The whole list that begins with the answer `first`, in the form of one answer. What does not belong to a row, such as the
/// revision of a list of keys, is that of the first answer: whoever watches from there on misses nothing.
///
/// # Errors
/// Whatever `ask` fails with.
pub fn whole(
    spec: &Spec,
    input: &Value,
    first: Value,
    mut ask: impl FnMut(&Value) -> Result<Value, OpError>,
) -> Result<Value, OpError> {
    let (mut whole, mut input) = (first, input.clone());
    let Some(pages) = spec.pages else { return Ok(whole) };
    let limit = input["limit"].as_u64();
    while let Some(next) = next(&whole, pages) {
        let have = rows(&whole, pages).len() as u64;
        if let Some(limit) = limit {
            if have >= limit {
                break;
            }
            input["limit"] = (limit - have).into();
        }
        input["after"] = next;
        let mut page = ask(&input)?;
        let more = page[pages.rows].as_array_mut().map(std::mem::take).unwrap_or_default();
        for field in ["next", "more"] {
            if whole.get(field).is_some() {
                whole[field] = page[field].take();
            }
        }
        if more.is_empty() {
            break;
        }
        if let Some(rows) = whole[pages.rows].as_array_mut() {
            rows.extend(more);
        }
    }
    Ok(whole)
}

/// Where a list goes on that was cut at its limit, for people; `None` if it is whole.
#[must_use]
pub fn rest(spec: &Spec, list: &Value) -> Option<String> {
    let next = next(list, spec.pages?)?;
    Some(format!("there are more: continue with --after {}", shell_word(&rpc::human::text(&next))))
}

fn rows(list: &Value, pages: Pages) -> &[Value] {
    list[pages.rows].as_array().map(Vec::as_slice).unwrap_or_default()
}

fn next(list: &Value, pages: Pages) -> Option<Value> {
    match list.get("next") {
        Some(Value::Null) => None,
        Some(next) => Some(next.clone()),
        None if list["more"] == true => rows(list, pages).last()?.get(pages.by).cloned(),
        None => None,
    }
}

/// A text as a shell takes it for one word.
fn shell_word(text: &str) -> String {
    let plain = |c: char| c.is_alphanumeric() || "/._-:@%+=,".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use rpc::{Call, Method, Operation};
    use schemars::JsonSchema;
    use serde::{Deserialize, Serialize};
    use serde_json::json;

    use super::*;

    #[derive(Deserialize, JsonSchema)]
    #[allow(dead_code)]
    struct Input {
        after: Option<String>,
        limit: Option<u32>,
    }

    #[derive(Serialize, JsonSchema)]
    struct Output {
        keys: Vec<String>,
        next: Option<String>,
    }

    fn operation() -> Operation<()> {
        let run = |_: Call<()>, _: Input| async { Ok(Output { keys: vec![], next: None }) };
        Operation::new("key.list", "List keys", (Method::Get, "/v1/keys"), run).pages("keys", "key")
    }

    /// What a node with 10 keys answers that gives out 3 at once; an old one has `more` instead of `next`.
    fn answer(input: &Value, old: bool) -> Value {
        let after = input["after"].as_str().map_or(0, |key| key.parse::<u64>().unwrap() + 1);
        let end = (after + input["limit"].as_u64().unwrap_or(3).min(3)).min(10);
        let keys: Vec<Value> = (after..end).map(|key| json!({ "key": key.to_string() })).collect();
        let next = (end < 10).then(|| (end - 1).to_string());
        match old {
            true => json!({ "keys": keys, "more": next.is_some(), "revision": 100 + after }),
            false => json!({ "keys": keys, "more": next.is_some(), "next": next, "revision": 100 + after }),
        }
    }

    fn listed(input: &Value, old: bool) -> (Value, u32) {
        let operation = operation();
        let mut asked = 1;
        let list = whole(operation.spec(), input, answer(input, old), |input| {
            asked += 1;
            Ok(answer(input, old))
        });
        (list.unwrap(), asked)
    }

    #[test]
    fn a_list_is_read_to_its_end() {
        for old in [false, true] {
            let (list, asked) = listed(&json!({}), old);
            let keys: Vec<_> =
                list["keys"].as_array().unwrap().iter().map(|row| row["key"].as_str().unwrap()).collect();
            assert_eq!(keys, ["0", "1", "2", "3", "4", "5", "6", "7", "8", "9"], "old: {old}");
            assert_eq!((&list["more"], &list["next"], &list["revision"]), (&json!(false), &Value::Null, &json!(100)));
            assert_eq!((asked, rest(operation().spec(), &list)), (4, None));
        }
    }

    #[test]
    fn a_limit_counts_over_all_answers() {
        for (limit, expect, asked) in [(2, 2, 1), (3, 3, 1), (4, 4, 2), (10, 10, 4), (100, 10, 4)] {
            let (list, calls) = listed(&json!({ "limit": limit }), false);
            assert_eq!((list["keys"].as_array().unwrap().len(), calls), (expect, asked), "{limit}");
            let more = (expect < 10).then(|| format!("there are more: continue with --after {}", expect - 1));
            assert_eq!(rest(operation().spec(), &list), more);
        }
    }

    #[test]
    fn where_to_go_on_can_be_copied_into_a_shell() {
        for (key, word) in [("app/a-b", "app/a-b"), ("a b", "'a b'"), ("it's", r"'it'\''s'"), ("$HOME", "'$HOME'")] {
            assert_eq!(shell_word(key), word);
        }
    }
}
