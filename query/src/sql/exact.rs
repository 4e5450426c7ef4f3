//! Makes integer arithmetic fail where DataFusion's would wrap around, and casts round where its would cut off.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Int64Type};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, merge_schema};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, BinaryExpr, Cast, ColumnarValue, Expr, ExprSchemable,
    GroupsAccumulator, LogicalPlan, Operator, ReversedUDAF, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    TryCast, Volatility, WindowFunctionDefinition, lit,
};
use datafusion::optimizer::AnalyzerRule;
use datafusion::physical_expr_common::datum;
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::prim_op::PrimitiveGroupsAccumulator;

use crate::error::{external, overflow};

/// Runs after the types were coerced.
#[derive(Debug)]
pub struct ExactIntegers;

impl AnalyzerRule for ExactIntegers {
    fn name(&self) -> &str {
        "exact_integers"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        plan.transform_up_with_subqueries(|plan| {
            let schema = merge_schema(&plan.inputs());
            let names = NamePreserver::new(&plan);
            let keeping_name = |expr: Expr| {
                let name = names.save(&expr);
                Ok(expr
                    .transform_up(|expr| Ok(Transformed::yes(checked(expr, &schema))))?
                    .update_data(|expr| name.restore(expr)))
            };
            plan.map_expressions(|expr| match expr {
                Expr::GroupingSet(_) => expr.map_children(keeping_name),
                _ => keeping_name(expr),
            })?
            .map_data(LogicalPlan::recompute_schema)
        })
        .data()
    }
}

fn checked(mut expr: Expr, schema: &DFSchema) -> Expr {
    let integer_type = |expr: &Expr| expr.get_type(schema).ok().filter(DataType::is_integer);
    let replace_sum = |function: &mut Arc<AggregateUDF>, arguments: &[Expr]| {
        if function.name() == "sum" && arguments.first().and_then(integer_type) == Some(DataType::Int64) {
            *function = Arc::new(Sum(Signature::exact(vec![DataType::Int64], Volatility::Immutable)).into());
        }
    };
    match &mut expr {
        Expr::AggregateFunction(call) => replace_sum(&mut call.func, &call.params.args),
        Expr::WindowFunction(call) => {
            if let WindowFunctionDefinition::AggregateUDF(function) = &mut call.fun {
                replace_sum(function, &call.params.args);
            }
        }
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: op @ (Operator::Plus | Operator::Minus | Operator::Multiply),
            right,
        }) => {
            if let Some(data_type) = integer_type(right).filter(|it| integer_type(left).as_ref() == Some(it)) {
                return Arithmetic::call(*op, data_type, std::mem::take(left), std::mem::take(right));
            }
        }
        Expr::Negative(operand) if integer_type(operand) == Some(DataType::Int64) => {
            return Arithmetic::call(Operator::Minus, DataType::Int64, lit(0_i64), std::mem::take(operand));
        }
        Expr::Cast(Cast { expr: operand, field }) | Expr::TryCast(TryCast { expr: operand, field })
            if field.data_type().is_integer() =>
        {
            let has_fraction =
                operand.get_type(schema).is_ok_and(|it| it.is_floating() || matches!(it, DataType::Decimal128(_, 1..)));
            let is_rounded =
                matches!(&**operand, Expr::ScalarFunction(call) if call.name() == "round" && call.args.len() == 1);
            if has_fraction && !is_rounded {
                **operand = datafusion::functions::math::round().call(vec![std::mem::take(operand)]);
            }
        }
        _ => {}
    }
    expr
}

#[derive(PartialEq, Eq, Hash, Debug)]
struct Arithmetic {
    operator: Operator,
    name: String,
    signature: Signature,
}

impl Arithmetic {
    fn call(operator: Operator, data_type: DataType, left: Expr, right: Expr) -> Expr {
        let signature = Signature::exact(vec![data_type; 2], Volatility::Immutable);
        ScalarUDF::from(Arithmetic { operator, name: operator.to_string(), signature }).call(vec![left, right])
    }
}

impl ScalarUDFImpl for Arithmetic {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, operands: &[DataType]) -> Result<DataType> {
        Ok(operands[0].clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let kernel = match self.operator {
            Operator::Plus => numeric::add,
            Operator::Minus => numeric::sub,
            _ => numeric::mul,
        };
        datum::apply(&call.args[0], &call.args[1], kernel)
    }
}

#[derive(PartialEq, Eq, Hash, Debug)]
struct Sum(Signature);

impl AggregateUDFImpl for Sum {
    fn name(&self) -> &str {
        "sum"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Int64)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }

    fn state_fields(&self, call: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let data_type = if call.is_distinct { DataType::new_list(DataType::Int64, true) } else { DataType::Int64 };
        Ok(vec![Field::new(format!("{}[sum]", call.name), data_type, true).into()])
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Total { sum: 0, count: 0, distinct: call.is_distinct.then(BTreeMap::new) }))
    }

    fn groups_accumulator_supported(&self, call: AccumulatorArgs<'_>) -> bool {
        !call.is_distinct
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        // This function cannot return an error.
        let add = |sum: &mut i64, value| *sum = sum.checked_add(value).unwrap_or_else(|| crate::node::fail(overflow()));
        Ok(Box::new(PrimitiveGroupsAccumulator::<Int64Type, _>::new(&DataType::Int64, add)))
    }
}

#[derive(Debug)]
struct Total {
    sum: i128,
    count: i64,
    /// How often each value is in it.
    distinct: Option<BTreeMap<i64, i64>>,
}

impl Total {
    /// `sign` is -1 for the values that leave a window.
    fn change(&mut self, values: &ArrayRef, sign: i64) -> Result<()> {
        for value in values.as_primitive::<Int64Type>().iter().flatten() {
            if let Some(times) = self.distinct.as_mut().map(|seen| seen.entry(value).or_default()) {
                let before = std::mem::replace(times, *times + sign);
                if before > 0 && *times > 0 {
                    continue;
                }
            }
            self.sum += i128::from(sign) * i128::from(value);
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
        let values: Vec<_> = seen.keys().copied().map(ScalarValue::from).collect();
        Ok(vec![ScalarValue::List(ScalarValue::new_list_nullable(&values, &DataType::Int64))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let sum = i64::try_from(self.sum).map_err(|_| external(overflow()))?;
        Ok(ScalarValue::Int64((self.count > 0).then_some(sum)))
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.distinct.as_ref().map_or(0, |seen| seen.len() * size_of::<(i64, i64)>())
    }
}
