//! Orders the text columns that hold numbers of several types. A double alone would confuse integers above 2^53.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, BinaryArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::logical_expr::{ColumnarValue, Expr, ExprSchemable, Volatility, cast, create_udf};

use crate::records::Marked;

/// Whether it is such a column or nested field, or picks one.
pub fn is_number(expr: &Expr, schema: &DFSchema) -> bool {
    match expr {
        Expr::ScalarFunction(call) if ["coalesce", "nullif"].contains(&call.name()) => {
            call.args.iter().any(|it| is_number(it, schema))
        }
        Expr::ScalarFunction(call) if call.name() != "get_field" => false,
        Expr::ScalarFunction(_) | Expr::Column(_) | Expr::OuterReferenceColumn(..) => {
            expr.to_field(schema).is_ok_and(|(_, field)| Marked::Number.is_on(&field))
        }
        _ => false,
    }
}

/// Whether it is a literal that only makes sense as text.
pub fn is_word(expr: &Expr) -> bool {
    match expr {
        Expr::Cast(it) => is_word(&it.expr),
        _ => expr.as_literal().and_then(|it| it.try_as_str()?).is_some_and(|text| key_of(text).is_none()),
    }
}

/// Bytes that are in the order of the numbers.
pub fn key(number: Expr) -> Expr {
    let run = |arguments: &[ColumnarValue]| {
        let texts = ColumnarValue::values_to_arrays(arguments)?.swap_remove(0);
        let keys: BinaryArray = texts.as_string::<i32>().iter().map(|text| key_of(text?)).collect();
        Ok(ColumnarValue::Array(Arc::new(keys)))
    };
    create_udf("number_key", vec![DataType::Utf8], DataType::Binary, Volatility::Immutable, Arc::new(run))
        .call(vec![cast(number, DataType::Utf8)])
}

/// The nearest double, and then what an integer has beyond it.
fn key_of(text: &str) -> Option<Vec<u8>> {
    // Adding zero removes the sign of -0.
    let nearest = text.parse::<f64>().ok()? + 0.0;
    let rest = text.parse::<i128>().map_or(0, |exact| exact.saturating_sub(nearest as i128));
    let bits = if nearest < 0.0 { !nearest.to_bits() } else { nearest.to_bits() | 1 << 63 };
    Some([&bits.to_be_bytes()[..], &(rest ^ i128::MIN).to_be_bytes()].concat())
}
