//! One statement: parsed here, its tables opened, and then planned and run by DataFusion.

mod catalog;
mod differences;
mod exact;
mod few_groups;
mod guards;
mod json;
mod lists;
mod names;
mod number_keys;
mod ordering;
mod output;
mod parameters;
mod postgres;
mod quotients;
mod relations;
mod samples;
mod semantics;
mod short_texts;
mod sort_keys;
mod sum;
mod syntax;
mod tables;
mod times;
mod unnest;
mod walk;
mod zeros;

use std::sync::Arc;

use base::ErrorCode;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::AnalyzerRule;
use datafusion::physical_plan::display::DisplayableExecutionPlan;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use datafusion::prelude::{SQLOptions, SessionConfig, SessionContext};
use datafusion::sql::sqlparser::ast::{Query, Statement};
use futures::{TryFutureExt, TryStreamExt};
use query_protocol::{Error, Parameter, Sql, SqlType, Summary};

use self::lists::Lists;
use self::ordering::Comparable;
use self::output::Results;
pub use self::syntax::place_of_word;
use self::tables::Tables;
use crate::error::{external, may_be_about_fields};
use crate::report;
use crate::table::Effort;

const SHOW_TABLES: &str = "select case table_schema when 'public' then '' else table_schema || '.' end || table_name as name \
                           from information_schema.tables order by table_schema, table_name";

#[derive(Clone, Copy)]
enum Action {
    Run,
    Describe,
    Explain { runs: bool },
}

struct Planned {
    session: SessionContext,
    plan: LogicalPlan,
    names: Vec<String>,
    parameters: Vec<SqlType>,
    /// The parameters that are lists.
    lists: Vec<usize>,
    /// A larger sample could change what a name means.
    depends_on_sample: bool,
}

pub async fn run(sql: &Sql, user: &str) -> Result<Summary> {
    let (action, query) = classify(syntax::statement(&sql.text)?)?;
    let mut effort = if matches!(action, Action::Describe) { Effort::THOROUGH } else { Effort::QUICK };
    loop {
        let outcome = match plan(query.clone(), sql, user, effort).await {
            Ok(planned) if effort == Effort::QUICK && planned.depends_on_sample => {
                effort = Effort::THOROUGH;
                continue;
            }
            Ok(planned) => answer(action, planned, sql, effort != Effort::COMPLETE).await,
            Err(failure) if effort == Effort::QUICK && may_be_about_fields(&failure) => {
                effort = Effort::THOROUGH;
                continue;
            }
            Err(failure) => Err(failure),
        };
        if let Some(summary) = outcome? {
            return Ok(summary);
        }
        effort = Effort::COMPLETE;
        report::forget_problems();
    }
}

/// `None` if a value needs a wider type than the sample gave its column, and no row was sent yet.
async fn answer(action: Action, planned: Planned, sql: &Sql, may_start_over: bool) -> Result<Option<Summary>> {
    let Planned { session, plan, names, parameters, lists, .. } = planned;
    let fields = plan.schema().fields();
    let text = |name: &str| (name.to_owned(), SqlType::Text);
    let columns = match action {
        Action::Run => {
            names.iter().cloned().zip(fields.iter().map(|field| output::sql_type(field.data_type()))).collect()
        }
        Action::Describe => vec![text("column"), text("type")],
        Action::Explain { .. } => vec![text("plan")],
    };
    let mut results = Results::begin(columns, parameters, lists, sql.rows_max);
    match action {
        _ if sql.is_dry_run => {}
        Action::Describe => {
            for (name, field) in names.into_iter().zip(fields) {
                results.add_row(vec![Some(name), Some(output::type_name(field.data_type()))])?;
            }
        }
        Action::Explain { runs } => {
            for line in explain(&session, &plan, runs).await?.lines() {
                results.add_row(vec![Some(line.to_owned())])?;
            }
        }
        Action::Run => {
            let rows = session.execute_logical_plan(plan).await?;
            let rows = match sql.rows_max {
                Some(most) => rows.limit(0, Some(most.min(1 << 60) as usize + 1))?,
                None => rows,
            };
            let mut batches = execute_stream(physical_plan(&session, rows.logical_plan()).await?, session.task_ctx())?;
            loop {
                match batches.try_next().await? {
                    _ if may_start_over && results.is_unsent() && report::has_outgrown_sample() => return Ok(None),
                    Some(batch) => results.add_batch(&batch)?,
                    None => break,
                }
            }
        }
    }
    Ok(Some(results.finish()))
}

fn classify(statement: Statement) -> Result<(Action, Query)> {
    let refused = || {
        external(
            Error::new(ErrorCode::InvalidArgument, "muster has no such statement, and its SQL changes nothing")
                .hint("the statements are select, with, values, describe, explain and show tables"),
        )
    };
    match statement {
        Statement::Query(query) => Ok((Action::Run, *query)),
        Statement::ExplainTable { table_name, .. } => {
            Ok((Action::Describe, syntax::query(&format!("select * from {table_name}"))?))
        }
        Statement::Explain { describe_alias, analyze, statement, .. } => match *statement {
            Statement::Query(query) if describe_alias.to_string() == "EXPLAIN" => {
                Ok((Action::Explain { runs: analyze }, *query))
            }
            Statement::Query(query) => Ok((Action::Describe, *query)),
            _ => Err(refused()),
        },
        Statement::ShowTables { .. } if statement.to_string() == "SHOW TABLES" => {
            Ok((Action::Run, syntax::query(SHOW_TABLES)?))
        }
        _ => Err(refused()),
    }
}

async fn plan(mut query: Query, sql: &Sql, user: &str, effort: Effort) -> Result<Planned> {
    let session = new_session(effort)?;
    let spelled = names::as_spelled(&query, sql.is_strict);
    let mut lists = Lists::expand(&mut query, sql)?;
    if sql.is_strict {
        parameters::take_types_of_casts(&query, &mut lists.parameters);
    }
    let mut tables = Tables::new(session.clone(), user, effort).await?;
    postgres::translate(&mut query, user, &tables.names)?;
    tables.register(relations::resolve(&mut query, &tables.names, &session.state(), sql)?).await?;
    unnest::move_into_tables(&mut query)?;
    let bare_names = samples::bare_names(&query);
    names::adjust(&mut query, &tables.column_names);
    sort_keys::uncover_in_subqueries(&mut query, &tables.column_names)?;
    let state = session.state();
    let plan = match sort_keys::uncovered(&query, &tables.column_names) {
        None => logical_plan(&state, query, &lists.parameters).await?,
        // Where grouping has taken the input column away, as in `sum(a) as a ... order by -a`, the name means the result's.
        Some(uncovered) => {
            logical_plan(&state, uncovered, &lists.parameters)
                .or_else(|_| logical_plan(&state, query, &lists.parameters))
                .await?
        }
    };
    SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false).verify_plan(&plan)?;
    let depends_on_sample = samples::binds_outward(&plan, &bare_names)?;
    let (plan, mut parameters) = parameters::bind(plan, &lists.parameters)?;
    for (list, first_item) in &lists.first_items {
        parameters[*list] = parameters.get(*first_item).copied().unwrap_or(parameters[*list]);
    }
    parameters.truncate(syntax::parameter_count(&sql.text));
    let lists = lists.first_items.into_iter().map(|(list, _)| list).collect();
    // Only now do the columns have their final types.
    let plan = state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {})?;
    // Some wrong fields are found only by the optimizer.
    if !sql.is_dry_run && tables.has_nested_fields {
        state.optimize(&plan)?;
    }
    let names = names::of_result(spelled, plan.schema().fields());
    Ok(Planned { session, plan, names, parameters, lists, depends_on_sample })
}

async fn logical_plan(state: &SessionState, mut query: Query, parameters: &[Parameter]) -> Result<LogicalPlan> {
    semantics::align(&mut query)?;
    parameters::insert_typed(&mut query, parameters)?;
    let statement = datafusion::sql::parser::Statement::Statement(Box::new(Statement::Query(Box::new(query))));
    state.statement_to_plan(statement).await
}

/// The session has no object store and no place for temporary files.
fn new_session(effort: Effort) -> Result<SessionContext> {
    let no_disk = DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled);
    let runtime = RuntimeEnvBuilder::new().with_disk_manager_builder(no_disk).build_arc()?;
    runtime.deregister_object_store(ObjectStoreUrl::local_filesystem().as_ref())?;
    // Scans choose their own number of threads.
    let mut config = SessionConfig::new().with_round_robin_repartition(false);
    config.options_mut().sql_parser.collect_spans = true;
    config.options_mut().execution.time_zone = Some("UTC".parse()?);
    let state = SessionStateBuilder::new().with_config(config).with_runtime_env(runtime).with_default_features();
    let mut state = state.with_physical_optimizer_rule(Arc::new(few_groups::CacheGroups));
    let planners = state.expr_planners().get_or_insert_default();
    planners.insert(0, Arc::new(times::TimePlanner));
    // After a quick sample, such a query fails, and is planned again with a larger one.
    if effort != Effort::QUICK {
        planners.insert(0, Arc::new(samples::MembersOfNull));
    }
    let before_coercion: [Arc<dyn AnalyzerRule + Send + Sync>; 3] =
        [Arc::new(Comparable::Numbers), Arc::new(Comparable::Times), Arc::new(quotients::WatchQuotients)];
    // The rules before coercion need the keys of `grouping()` as they were written.
    let rules = &mut state.analyzer().get_or_insert_default().rules;
    let coercion = rules.iter().position(|rule| rule.name() == "type_coercion").unwrap_or(0);
    rules.splice(coercion..coercion, before_coercion);
    let state = state
        .with_analyzer_rule(Arc::new(Comparable::Intervals))
        .with_analyzer_rule(Arc::new(exact::ExactIntegers))
        .with_analyzer_rule(Arc::new(zeros::EqualZeros));
    let session = SessionContext::new_with_state(state.build());
    session.register_udf(times::EpochAsTime::function());
    json::functions().into_iter().for_each(|function| session.register_udf(function));
    Ok(session)
}

/// Filters are rewritten last, because the optimizer draws conclusions from their plain form.
async fn physical_plan(session: &SessionContext, plan: &LogicalPlan) -> Result<Arc<dyn ExecutionPlan>> {
    let state = session.state();
    let plan = state.optimize(plan)?.transform_up_with_subqueries(|step| {
        let LogicalPlan::Filter(filter) = &step else { return Ok(Transformed::no(step)) };
        let schema = filter.input.schema().clone();
        step.map_expressions(|condition| {
            short_texts::compare_by_views(guards::guarded(condition, &schema)).map(Transformed::yes)
        })
    })?;
    state.query_planner().create_physical_plan(&plan.data, &state).await
}

async fn explain(session: &SessionContext, plan: &LogicalPlan, runs: bool) -> Result<String> {
    let plan = physical_plan(session, plan).await?;
    if !runs {
        return Ok(DisplayableExecutionPlan::new(&*plan).indent(false).to_string());
    }
    let mut batches = execute_stream(plan.clone(), session.task_ctx())?;
    while batches.try_next().await?.is_some() {}
    Ok(DisplayableExecutionPlan::with_metrics(&*plan).indent(false).to_string())
}
