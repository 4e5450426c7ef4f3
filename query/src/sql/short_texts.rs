//! A faster form of the commonest condition: a text is equal to a short constant, as in `status = 'failed'`.
//!
//! Arrow's view of a short string contains all of it, so comparing the views is enough. Arrow's own comparison branches on
//! each row, which the processor cannot predict.

use std::sync::Arc;

use datafusion::arrow::array::{Array, AsArray, BooleanArray, MAX_INLINE_VIEW_LEN, make_view};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{
    BinaryExpr, ColumnarValue, Expr, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

pub fn compare_by_views(condition: Expr) -> Result<Expr> {
    condition.transform_up(|expr| Ok(by_view(&expr).map_or(Transformed::no(expr), Transformed::yes))).data()
}

fn by_view(expr: &Expr) -> Option<Expr> {
    let Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::Eq | Operator::NotEq), right }) = expr else {
        return None;
    };
    let ScalarValue::Utf8View(Some(text)) = right.as_literal()? else { return None };
    if text.len() > MAX_INLINE_VIEW_LEN as usize {
        return None;
    }
    let function = Equals {
        view: make_view(text.as_bytes(), 0, 0),
        name: format!("equals[{text:?}]"),
        signature: Signature::exact(vec![DataType::Utf8View], Volatility::Immutable),
    };
    let call = ScalarUDF::from(function).call(vec![(**left).clone()]);
    Some(if *op == Operator::Eq { call } else { !call })
}

#[derive(PartialEq, Eq, Hash, Debug)]
struct Equals {
    view: u128,
    name: String,
    signature: Signature,
}

impl ScalarUDFImpl for Equals {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let texts = call.args[0].cast_to(&DataType::Utf8View, None)?.into_array(call.number_rows)?;
        let byte = |views: &[u128]| views.iter().rfold(0_u8, |bits, view| bits << 1 | u8::from(*view == self.view));
        let (eights, rest) = texts.as_string_view().views().as_chunks::<8>();
        let bits: Vec<u8> = eights.iter().map(|views| byte(views)).chain([byte(rest)]).collect();
        let values = BooleanBuffer::new(bits.into(), 0, texts.len());
        Ok(ColumnarValue::Array(Arc::new(BooleanArray::new(values, texts.nulls().cloned()))))
    }
}
