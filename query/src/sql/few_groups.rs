//! A faster first step for the commonest query: grouping by one text with few, short values.
//!
//! DataFusion spends nearly half of such a query on finding each row's group. This step puts a small cache before that.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{Array, AsArray, MAX_INLINE_VIEW_LEN, RecordBatch, StringViewArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::EmitTo;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::group_values::new_group_values;
use datafusion::physical_plan::aggregates::order::GroupClustering;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, evaluate_many};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::{StreamExt, TryStreamExt};
use itertools::Itertools;

const CACHED_GROUPS_MAX: usize = 512;
const SLOT_BITS: u32 = 12;
/// With more groups, their states are passed on to the final step, which merges them.
const GROUPS_MAX: usize = 1 << 18;
/// Neither is the view of any string.
const FREE: u128 = u128::MAX;
const NULL: u128 = u128::MAX - 1;

/// Runs after all other rules.
#[derive(Debug)]
pub struct CacheGroups;

impl PhysicalOptimizerRule for CacheGroups {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|plan| {
            Ok(match plan.downcast_ref::<AggregateExec>().filter(|it| is_suitable(it)) {
                Some(step) => {
                    Transformed::yes(Arc::new(CachedAggregate { step: step.clone(), input: step.input().clone() }) as _)
                }
                None => Transformed::no(plan),
            })
        })
        .data()
    }

    fn name(&self) -> &str {
        "cache_groups"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn is_suitable(step: &AggregateExec) -> bool {
    *step.mode() == AggregateMode::Partial
        && step.group_expr().is_single()
        && step.group_expr().expr().len() == 1
        && *step.schema().field(0).data_type() == DataType::Utf8View
        && step.limit_options().is_none()
        && step.input().properties().output_ordering().is_none()
        && step.filter_expr().iter().all(Option::is_none)
        && step.aggr_expr().iter().all(|it| it.groups_accumulator_supported() && it.order_bys().is_empty())
}

#[derive(Clone, Debug)]
struct CachedAggregate {
    step: AggregateExec,
    input: Arc<dyn ExecutionPlan>,
}

impl CachedAggregate {
    /// The groups of the next rows with their states, or `None` after the last row.
    async fn aggregate(
        &self,
        input: &mut (impl futures::Stream<Item = Result<RecordBatch>> + Unpin),
    ) -> Result<Option<RecordBatch>> {
        let mut keys = new_group_values(self.schema().project(&[0])?.into(), &GroupClustering::None)?;
        let mut accumulators: Vec<_> =
            self.step.aggr_expr().iter().map(|it| it.create_groups_accumulator()).try_collect()?;
        let arguments = self.step.aggr_expr().iter().map(|it| it.expressions()).collect_vec();
        let mut cache = Cache(vec![(FREE, 0); 1 << SLOT_BITS]);
        let mut groups = Vec::new();
        while keys.len() < GROUPS_MAX
            && let Some(batch) = input.try_next().await?
        {
            let texts = self.step.group_expr().expr()[0].0.evaluate(&batch)?.into_array(batch.num_rows())?;
            if cache.find_all(texts.as_string_view(), &mut groups).is_none() {
                keys.intern(std::slice::from_ref(&texts), &mut groups)?;
                if keys.len() <= CACHED_GROUPS_MAX {
                    cache.remember(texts.as_string_view(), &groups);
                }
            }
            for (accumulator, values) in accumulators.iter_mut().zip(evaluate_many(&arguments, &batch)?) {
                accumulator.update_batch(&values, &groups, None, keys.len())?;
            }
        }
        if keys.is_empty() {
            return Ok(None);
        }
        let mut columns = keys.emit(EmitTo::All)?;
        for accumulator in &mut accumulators {
            columns.extend(accumulator.state(EmitTo::All)?);
        }
        Ok(Some(RecordBatch::try_new(self.schema(), columns)?))
    }
}

/// A hash table from views to groups, which never fills up.
struct Cache(Vec<(u128, usize)>);

fn views(texts: &StringViewArray) -> impl Iterator<Item = u128> {
    texts.views().iter().enumerate().map(|(row, view)| if texts.is_null(row) { NULL } else { *view })
}

impl Cache {
    #[inline]
    fn slot(&self, view: u128) -> usize {
        let folded = (view as u64).rotate_right(32) ^ (view >> 64) as u64;
        let mut at = (folded.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - SLOT_BITS)) as usize;
        while self.0[at].0 != view && self.0[at].0 != FREE {
            at = (at + 1) % (1 << SLOT_BITS);
        }
        at
    }

    fn find_all(&self, texts: &StringViewArray, groups: &mut Vec<usize>) -> Option<()> {
        groups.resize(texts.len(), 0);
        for (view, group) in views(texts).zip(groups) {
            let (known, found) = self.0[self.slot(view)];
            *group = (known == view).then_some(found)?;
        }
        Some(())
    }

    fn remember(&mut self, texts: &StringViewArray, groups: &[usize]) {
        for (view, group) in
            views(texts).take_while(|view| *view == NULL || *view as u32 <= MAX_INLINE_VIEW_LEN).zip(groups)
        {
            let at = self.slot(view);
            self.0[at] = (view, *group);
        }
    }
}

impl DisplayAs for CachedAggregate {
    fn fmt_as(&self, style: DisplayFormatType, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Cached")?;
        self.step.fmt_as(style, out)
    }
}

impl ExecutionPlan for CachedAggregate {
    fn name(&self) -> &str {
        "CachedAggregateExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.step.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.step.apply_expressions(visit)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(CachedAggregate { step: self.step.clone(), input: children.remove(0) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let start = (self.clone(), self.input.execute(partition, context)?.fuse());
        let states = futures::stream::try_unfold(start, |(step, mut input)| async move {
            Ok(step.aggregate(&mut input).await?.map(|batch| (batch, (step, input))))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), states)))
    }
}
