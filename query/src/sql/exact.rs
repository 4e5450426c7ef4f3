//! Makes integer arithmetic fail where DataFusion's would wrap around, and casts round where its would cut off.

use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    BinaryExpr, Cast, ColumnarValue, Expr, ExprSchemable, LogicalPlan, Operator, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, TryCast, Volatility, WindowFunctionDefinition, lit,
};
use datafusion::optimizer::AnalyzerRule;
use datafusion::physical_expr_common::datum;

use super::{differences, sum};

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
                    .transform_up(|expr| Ok(Transformed::yes(differences::watch(checked(expr, &schema), &schema))))?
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
    match &mut expr {
        Expr::AggregateFunction(call) => sum::replace(&mut call.func, &call.params.args, schema),
        Expr::WindowFunction(call) => {
            if let WindowFunctionDefinition::AggregateUDF(function) = &mut call.fun {
                sum::replace(function, &call.params.args, schema);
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
        Expr::Negative(operand) => {
            if let Some(zero) = integer_type(operand).and_then(|it| ScalarValue::new_zero(&it).ok()) {
                return Arithmetic::call(Operator::Minus, zero.data_type(), lit(zero), std::mem::take(operand));
            }
        }
        Expr::Cast(Cast { expr: operand, field }) | Expr::TryCast(TryCast { expr: operand, field })
            if field.data_type().is_integer() =>
        {
            let has_fraction =
                operand.get_type(schema).is_ok_and(|it| it.is_floating() || matches!(it, DataType::Decimal128(_, 1..)));
            let is_rounded =
                matches!(&**operand, Expr::ScalarFunction(call) if call.name() == "round" && call.args.len() == 1);
            if has_fraction && !is_rounded {
                let rounded = datafusion::functions::math::round().call(vec![std::mem::take(operand)]);
                **operand = differences::watch(rounded, schema);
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
