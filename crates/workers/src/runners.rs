//! Decides when work runs on this node: while the node leads, or while an object is assigned to it.
//!
//! Both runners drop work that is no longer this node's. The node may learn of that late, so each effect also needs a fence
//! where it is applied: a term, an epoch or an id in the command, or a barrier just before it.

use std::collections::BTreeMap;
use std::future::pending;

use futures::future::{AbortHandle, abortable};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use imbl::OrdMap;
use metadata::Metadata;

use crate::context::{Context, race};

/// Runs `work` once for each term in which this node leads `__meta`, and drops it when the term ends. Never returns.
pub(crate) async fn while_leading<F: Future<Output = ()>>(context: &Context, mut work: impl FnMut() -> F) {
    loop {
        let term = context.wait_for(|| context.node.leading_term()).await;
        let term_ended = context.wait_for(|| (context.node.leading_term() != Some(term)).then_some(()));
        race(term_ended, work().then(|()| pending())).await;
    }
}

/// Runs `work` once for each assignment in a table, and drops it when the assignment ends. Never returns.
///
/// `assignment` gives a row's assignment an id that is never used again, or returns `None` if the row needs nothing from this
/// node. `work` gets the row's name, that id, and the row.
pub(crate) async fn for_each_assigned<T: Clone, F: Future<Output = ()>>(
    context: &Context,
    table: fn(&Metadata) -> &OrdMap<String, T>,
    assignment: impl Fn(&T) -> Option<u64>,
    work: impl Fn(String, u64, T) -> F,
) {
    let mut started = BTreeMap::<u64, AbortHandle>::new();
    let mut running = FuturesUnordered::new();
    let mut rows = OrdMap::new();
    loop {
        let table_changed = context.until(|metadata| !table(metadata).ptr_eq(&rows));
        let keep_running = async {
            while running.next().await.is_some() {}
            pending().await
        };
        race(table_changed, keep_running).await;

        rows = table(&context.metadata()).clone();
        let mut ended = std::mem::take(&mut started);
        for (name, row) in &rows {
            let Some(id) = assignment(row) else { continue };
            let handle = ended.remove(&id).unwrap_or_else(|| {
                let (task, handle) = abortable(work(name.clone(), id, row.clone()));
                running.push(task);
                handle
            });
            started.insert(id, handle);
        }
        for handle in ended.values() {
            handle.abort();
        }
    }
}
