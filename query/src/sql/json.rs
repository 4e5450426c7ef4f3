//! The functions behind `->` and `->>`. They return null for text that is no JSON, or lacks the member.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, StringViewArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};
use jiter::{Jiter, JiterError, Peek};

pub fn functions() -> [ScalarUDF; 2] {
    let unquoted = |json: &str| serde_json::from_str(json).unwrap_or_else(|_| Some(json.to_owned()));
    [function("json_get", |json| Some(json.to_owned())), function("json_get_text", unquoted)]
}

fn function(name: &str, convert: fn(&str) -> Option<String>) -> ScalarUDF {
    let run = move |arguments: &[ColumnarValue]| {
        let arrays = ColumnarValue::values_to_arrays(arguments)?;
        let pairs = arrays[0].as_string_view().iter().zip(arrays[1].as_string_view());
        let found: StringViewArray =
            pairs.map(|(json, key)| convert(member(json?.trim_start_matches('\u{feff}'), key?).ok()??)).collect();
        Ok(ColumnarValue::Array(Arc::new(found)))
    };
    create_udf(name, vec![DataType::Utf8View; 2], DataType::Utf8View, Volatility::Immutable, Arc::new(run))
}

/// In an array, the key is a position from 0, or from -1 at its end.
fn member<'a>(text: &'a str, key: &str) -> Result<Option<&'a str>, JiterError> {
    let take = |json: &mut Jiter<'_>| {
        let start = json.current_index();
        json.next_skip().map(|()| text[start..json.current_index()].trim_start())
    };
    let mut json = Jiter::new(text.as_bytes());
    let mut found = None;
    if json.peek()? == Peek::Array {
        let mut items = Vec::new();
        let mut next = json.known_array()?;
        while next.is_some() {
            items.push(take(&mut json)?);
            next = json.array_step()?;
        }
        found = key
            .parse::<isize>()
            .ok()
            .and_then(|at| items.get(if at < 0 { items.len() } else { 0 }.checked_add_signed(at)?).copied());
    } else {
        let mut next = json.next_object()?;
        while let Some(is_wanted) = next.map(|name| name == key) {
            found = Some(take(&mut json)?).filter(|_| is_wanted).or(found);
            next = json.next_key()?;
        }
    }
    json.finish().map(|()| found)
}
