//! A `sum` of integers or decimals that fails where DataFusion's would wrap around.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, ArrowNativeTypeOp, ArrowPrimitiveType, AsArray};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Field, FieldRef, Int64Type};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, ExprSchemable, GroupsAccumulator, ReversedUDAF, Signature,
    Volatility,
};
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::prim_op::PrimitiveGroupsAccumulator;

use crate::error::{external, overflow};

/// Other functions, and sums of other types, stay as they are.
pub fn replace(function: &mut Arc<AggregateUDF>, arguments: &[Expr], schema: &DFSchema) {
    if function.name() == "sum"
        && let [argument] = arguments
        && let Ok(input @ (DataType::Int64 | DataType::Decimal128(..))) = argument.get_type(schema)
        && let Ok(result) = function.return_type(std::slice::from_ref(&input))
    {
        // The optimizer may give it its own results to add up.
        *function = Arc::new(Sum { signature: Signature::any(1, Volatility::Immutable), result }.into());
    }
}

#[derive(PartialEq, Eq, Hash, Debug)]
struct Sum {
    signature: Signature,
    result: DataType,
}

impl AggregateUDFImpl for Sum {
    fn name(&self) -> &str {
        "sum"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result.clone())
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }

    fn state_fields(&self, call: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let data_type =
            if call.is_distinct { DataType::new_list(self.result.clone(), true) } else { self.result.clone() };
        Ok(vec![Field::new(format!("{}[sum]", call.name), data_type, true).into()])
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Total {
            result: self.result.clone(),
            sum: 0,
            count: 0,
            distinct: call.is_distinct.then(BTreeMap::new),
        }))
    }

    fn groups_accumulator_supported(&self, call: AccumulatorArgs<'_>) -> bool {
        !call.is_distinct
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(if self.result.is_integer() {
            group_totals::<Int64Type>(&self.result)
        } else {
            group_totals::<Decimal128Type>(&self.result)
        })
    }
}

fn group_totals<T: ArrowPrimitiveType + Send>(result: &DataType) -> Box<dyn GroupsAccumulator> {
    // This closure cannot return an error.
    let add =
        |sum: &mut T::Native, value| *sum = sum.add_checked(value).unwrap_or_else(|_| crate::node::fail(overflow()));
    Box::new(PrimitiveGroupsAccumulator::<T, _>::new(result, add))
}

#[derive(Debug)]
struct Total {
    result: DataType,
    sum: i128,
    count: i64,
    /// How often each value is in it.
    distinct: Option<BTreeMap<i128, i64>>,
}

impl Total {
    /// `sign` is -1 for the values that leave a window.
    fn change(&mut self, values: &ArrayRef, sign: i64) -> Result<()> {
        match values.as_primitive_opt::<Int64Type>() {
            Some(integers) => self.change_by(integers.iter().flatten().map(i128::from), sign),
            None => self.change_by(values.as_primitive::<Decimal128Type>().iter().flatten(), sign),
        }
    }

    fn scalar(&self, value: Option<i128>) -> Result<ScalarValue> {
        Ok(match self.result {
            DataType::Decimal128(precision, scale) => ScalarValue::Decimal128(value, precision, scale),
            _ => ScalarValue::Int64(value.map(i64::try_from).transpose().map_err(|_| external(overflow()))?),
        })
    }

    fn change_by(&mut self, values: impl Iterator<Item = i128>, sign: i64) -> Result<()> {
        for value in values {
            if let Some(times) = self.distinct.as_mut().map(|seen| seen.entry(value).or_default()) {
                let before = std::mem::replace(times, *times + sign);
                if before > 0 && *times > 0 {
                    continue;
                }
            }
            let sum = if sign > 0 { self.sum.checked_add(value) } else { self.sum.checked_sub(value) };
            self.sum = sum.ok_or_else(|| external(overflow()))?;
            self.count += sign;
        }
        Ok(())
    }
}

impl Accumulator for Total {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.change(&values[0], 1)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.change(&values[0], -1)
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        match states[0].as_list_opt::<i32>() {
            Some(lists) => lists.iter().flatten().try_for_each(|values| self.change(&values, 1)),
            None => self.update_batch(states),
        }
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let Some(seen) = &self.distinct else { return Ok(vec![self.evaluate()?]) };
        let values = seen.keys().map(|value| self.scalar(Some(*value))).collect::<Result<Vec<_>>>()?;
        Ok(vec![ScalarValue::List(ScalarValue::new_list_nullable(&values, &self.result))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.scalar((self.count > 0).then_some(self.sum))
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.distinct.as_ref().map_or(0, |seen| seen.len() * size_of::<(i128, i64)>())
    }
}
