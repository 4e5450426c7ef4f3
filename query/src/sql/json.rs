//! The functions behind `->` and `->>`. They return null for text that is no JSON, or lacks the member.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, StringViewArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, create_udf,
};
use jiter::{Jiter, JiterError, Peek};

pub fn functions() -> [ScalarUDF; 3] {
    let unquoted = |json: &str| serde_json::from_str(json).unwrap_or_else(|_| Some(json.to_owned()));
    let as_json = AsJson(Signature::any(1, Volatility::Immutable));
    [function("json_get", |json| Some(json.to_owned())), function("json_get_text", unquoted), as_json.into()]
}

/// Writes structs and lists as JSON, so that the operators reach into them too. Text is JSON already.
#[derive(PartialEq, Eq, Hash, Debug)]
struct AsJson(Signature);

impl ScalarUDFImpl for AsJson {
    fn name(&self) -> &str {
        "as_json"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Utf8View)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if !call.args[0].data_type().is_nested() {
            return call.args[0].cast_to(&DataType::Utf8View, None);
        }
        let texts = super::output::texts(&call.arg_fields[0], &call.args[0].to_array(call.number_rows)?)?;
        Ok(ColumnarValue::Array(Arc::new(StringViewArray::from_iter(texts))))
    }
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
    let mut json = crate::records::lenient(text.as_bytes());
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
            found = is_wanted.then_some(take(&mut json)?).or(found);
            next = json.next_key()?;
        }
    }
    json.finish().map(|()| found)
}
