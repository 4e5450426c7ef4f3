//! The partitions, offsets and times that a query's filters can match. The filters are applied to the rows all the same.

use std::ops::RangeInclusive;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};

type Bound = RangeInclusive<i64>;

const ANY: Bound = i64::MIN..=i64::MAX;

pub(super) struct Bounds {
    pub partitions: Bound,
    pub offsets: Bound,
    pub times_ms: Bound,
}

impl Bounds {
    pub fn of(filters: &[Expr]) -> Bounds {
        let of = |column| filters.iter().map(|filter| bound(filter, column)).fold(ANY, both);
        Bounds { partitions: of("_partition"), offsets: of("_offset"), times_ms: of("_timestamp") }
    }
}

pub(super) fn both(a: Bound, b: Bound) -> Bound {
    *a.start().max(b.start())..=*a.end().min(b.end())
}

fn either(a: Bound, b: Bound) -> Bound {
    *a.start().min(b.start())..=*a.end().max(b.end())
}

fn bound(filter: &Expr, column: &str) -> Bound {
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::And => both(bound(left, column), bound(right, column)),
            Operator::Or => either(bound(left, column), bound(right, column)),
            _ if is_column(left, column) => compared(*op, right),
            _ if is_column(right, column) => op.swap().map_or(ANY, |op| compared(op, left)),
            _ => ANY,
        },
        Expr::InList(list) if !list.negated && is_column(&list.expr, column) => {
            list.list.iter().map(|item| compared(Operator::Eq, item)).reduce(either).unwrap_or(ANY)
        }
        _ => ANY,
    }
}

fn is_column(expr: &Expr, name: &str) -> bool {
    match expr {
        Expr::Column(column) => column.name == name,
        // A finer unit or another zone changes no instant.
        Expr::Cast(cast) => {
            name == "_timestamp"
                && matches!(cast.field.data_type(), DataType::Timestamp(unit, _) if *unit != TimeUnit::Second)
                && cast.expr.try_as_col().is_some_and(|it| it.name == name)
        }
        _ => false,
    }
}

/// A strict comparison keeps its limit too, which makes rounding to milliseconds harmless.
fn compared(operator: Operator, value: &Expr) -> Bound {
    let value = match value.as_literal() {
        Some(ScalarValue::Int64(Some(value)) | ScalarValue::TimestampMillisecond(Some(value), _)) => *value,
        Some(ScalarValue::TimestampMicrosecond(Some(value), _)) => value.div_euclid(1_000),
        Some(ScalarValue::TimestampNanosecond(Some(value), _)) => value.div_euclid(1_000_000),
        _ => return ANY,
    };
    match operator {
        Operator::Eq => value..=value,
        Operator::Gt | Operator::GtEq => value..=i64::MAX,
        Operator::Lt | Operator::LtEq => i64::MIN..=value,
        _ => ANY,
    }
}
