//! A stream as one result. A tool call has to end, and its result has to fit into a model's context.

use std::collections::VecDeque;
use std::time::Duration;

use base::ErrorCode;
use rpc::OpError;
use serde_json::{Value, json};

use crate::Items;
use crate::limits::{
    CHANGE_WAIT_MS_DEFAULT, READ_WAIT_MS_DEFAULT, RESULT_BYTES_MAX, STREAM_BYTES_MAX, STREAM_ITEMS_DEFAULT,
    STREAM_ITEMS_MAX, STREAM_WAIT_MS_MAX,
};

const ITEMS_FIELD: &str = "stream_max_items";
const WAIT_FIELD: &str = "stream_wait_ms";

pub(crate) const DOCS: &str = "\n\nReturns the `items` of a stream. Unless `ended` is `complete`, the stream was cut \
    (`item_limit`, `size_limit`, `time_limit`, `error`), and a change that it reports on may be unfinished.";

pub(crate) fn add_fields(properties: &mut Value, spec: &rpc::Spec) {
    let field = |description: &str, default: u64, maximum: u64| json!({ "type": "integer", "description": description, "default": default, "minimum": 1, "maximum": maximum });
    properties[ITEMS_FIELD] = field("Return at most this many items.", STREAM_ITEMS_DEFAULT, STREAM_ITEMS_MAX);
    properties[WAIT_FIELD] = field("Close the stream after this time.", default_wait_ms(spec), STREAM_WAIT_MS_MAX);
}

/// A read that is posted is a query, which ends by itself.
pub(crate) fn default_wait_ms(spec: &rpc::Spec) -> u64 {
    if spec.idempotency == rpc::Idempotency::Read && !spec.route.method.has_body() {
        READ_WAIT_MS_DEFAULT
    } else {
        CHANGE_WAIT_MS_DEFAULT
    }
}

pub(crate) struct Bounds {
    pub wait: Duration,
    items: usize,
    read_only: bool,
}

impl Bounds {
    /// Removes its fields from a valid input.
    pub fn take_from(input: &mut Value, read_only: bool, default_wait_ms: u64) -> Bounds {
        let mut take = |field| input.as_object_mut()?.remove(field)?.as_u64();
        let wait = Duration::from_millis(take(WAIT_FIELD).unwrap_or(default_wait_ms));
        Bounds { wait, items: take(ITEMS_FIELD).unwrap_or(STREAM_ITEMS_DEFAULT) as usize, read_only }
    }

    /// Reads keep their first items. Changes keep their last: too many progress reports must not abort the work.
    /// The error has the items up to the failure.
    pub fn collect(&self, mut stream: Items, time_is_up: impl Fn() -> bool) -> Result<Value, Value> {
        let (mut items, mut bytes, mut skipped) = (VecDeque::<Value>::new(), 0, 0_u64);
        let ended = loop {
            let item = match stream.next().map(|item| item.and_then(bounded)) {
                None => break "complete",
                Some(Ok(item)) => item,
                Some(Err(error)) if error.code == ErrorCode::Unreachable && time_is_up() => break "time_limit",
                Some(Err(error)) => {
                    return Err(json!({ "items": items, "skipped": skipped, "ended": "error", "error": error }));
                }
            };
            while (items.len() >= self.items || bytes >= STREAM_BYTES_MAX)
                && let Some(oldest) = items.pop_front()
            {
                bytes -= oldest.to_string().len();
                skipped += 1;
            }
            bytes += item.to_string().len();
            items.push_back(item);
            if self.read_only && items.len() >= self.items {
                break "item_limit";
            } else if self.read_only && bytes >= STREAM_BYTES_MAX {
                break "size_limit";
            } else if time_is_up() {
                break "time_limit";
            }
        };
        Ok(json!({ "items": items, "skipped": skipped, "ended": ended }))
    }
}

fn bounded(item: Value) -> Result<Value, OpError> {
    let bytes = item.to_string().len();
    if bytes > RESULT_BYTES_MAX {
        let message = format!("the next item is too large for a result: it has {}", rpc::human::bytes(bytes));
        return Err(OpError::new(ErrorCode::TooLarge, message).hint("continue behind it; the command line can show it"));
    }
    Ok(item)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bounds(read_only: bool) -> Bounds {
        Bounds::take_from(&mut json!({ ITEMS_FIELD: 2 }), read_only, READ_WAIT_MS_DEFAULT)
    }

    #[test]
    fn reads_keep_the_first_items_and_changes_the_last() {
        let collect = |read_only| bounds(read_only).collect(Box::new((1..=5).map(|n| Ok(json!(n)))), || false);
        assert_eq!(collect(true), Ok(json!({ "items": [1, 2], "skipped": 0, "ended": "item_limit" })));
        assert_eq!(collect(false), Ok(json!({ "items": [4, 5], "skipped": 3, "ended": "complete" })));
    }

    #[test]
    fn endless_streams_end_by_size_or_time() {
        let endless = || Box::new(std::iter::repeat(Ok(json!("x".repeat(STREAM_BYTES_MAX)))));
        assert_eq!(bounds(true).collect(endless(), || false).unwrap()["ended"], "size_limit");
        assert_eq!(bounds(false).collect(endless(), || true).unwrap()["ended"], "time_limit");
        let huge = Box::new(std::iter::once(Ok(json!("x".repeat(RESULT_BYTES_MAX)))));
        assert_eq!(bounds(true).collect(huge, || false).unwrap_err()["error"]["code"], "too_large");
    }

    #[test]
    fn a_broken_stream_is_an_error_with_its_items() {
        let items = [Ok(json!(1)), Err(OpError::new(ErrorCode::Unreachable, "gone"))];
        let failed = bounds(true).collect(Box::new(items.into_iter()), || false).unwrap_err();
        assert_eq!((&failed["items"], &failed["error"]["message"]), (&json!([1]), &json!("gone")));
    }
}
