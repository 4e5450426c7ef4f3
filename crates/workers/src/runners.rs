//! Decides when work runs on this node: while the node leads, or while an object is assigned to it.
//!
//! The runners drop work that is no longer this node's. The node may learn of that late, so each effect also needs a fence
//! where it is applied: a term, an epoch or an id in the command, or a barrier just before it.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;

use base::GroupId;
use futures::future::{AbortHandle, abortable};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use imbl::OrdMap;
use metadata::Metadata;

use crate::context::{Context, race};

/// Runs `work` once for each term in which this node leads `__meta`, and drops it when the term ends. Never returns.
pub(crate) async fn while_leading<F: Future<Output = ()>>(context: &Context, mut work: impl FnMut() -> F) {
    loop {
        let term = context.wait_for(|| context.node.leading_term(GroupId::META)).await;
        let term_ended = context.wait_for(|| (context.node.leading_term(GroupId::META) != Some(term)).then_some(()));
        race(term_ended, work().then(|()| pending())).await;
    }
}

/// Runs `work` once for each assignment in a table, and drops it when the assignment ends. Never returns.
///
/// `assignment` gives a row's assignment an id that no later assignment of that row has, or returns `None` if the row needs
/// nothing from this node. `work` gets the row's key, that id, and the row.
pub(crate) async fn for_each_assigned<K: Ord + Clone, T: Clone, F: Future<Output = ()>>(
    context: &Context,
    table: fn(&Metadata) -> &OrdMap<K, T>,
    assignment: impl Fn(&T) -> Option<u64>,
    work: impl Fn(K, u64, T) -> F,
) {
    let mut started = BTreeMap::<(K, u64), AbortHandle>::new();
    let mut running = FuturesUnordered::new();
    let mut rows = OrdMap::new();
    loop {
        let table_changed = context.until(|metadata| !table(metadata).ptr_eq(&rows));
        race(table_changed, keep_running(&mut running)).await;

        rows = table(&context.metadata()).clone();
        let mut ended = std::mem::take(&mut started);
        for (name, row) in &rows {
            let Some(id) = assignment(row) else { continue };
            let key = (name.clone(), id);
            let handle = ended.remove(&key).unwrap_or_else(|| {
                let (task, handle) = abortable(work(name.clone(), id, row.clone()));
                running.push(task);
                handle
            });
            started.insert(key, handle);
        }
        for handle in ended.values() {
            handle.abort();
        }
    }
}

/// Runs `work` once for each key that `wanted` lists, and drops it when the key is no longer listed. Never returns.
pub(crate) async fn for_each_wanted<K: Ord + Clone, F: Future<Output = ()>>(
    context: &Context,
    wanted: impl Fn() -> BTreeSet<K>,
    work: impl Fn(K) -> F,
) {
    let wanted = &wanted;
    for_each_listed(|old| context.wait_for(move || Some(wanted()).filter(|keys| *keys != old)), work).await;
}

/// Runs `work` once for each key that `next` returns, until a later result lacks the key. `next` gets the present keys.
pub(crate) async fn for_each_listed<K: Ord + Clone, N: Future<Output = BTreeSet<K>>, F: Future<Output = ()>>(
    next: impl Fn(BTreeSet<K>) -> N,
    work: impl Fn(K) -> F,
) {
    let mut started = BTreeMap::<K, AbortHandle>::new();
    let mut running = FuturesUnordered::new();
    loop {
        let changed = next(started.keys().cloned().collect());
        let keys = race(changed, keep_running(&mut running)).await;
        for (_, handle) in started.extract_if(.., |key, _| !keys.contains(key)) {
            handle.abort();
        }
        for key in keys {
            started.entry(key).or_insert_with_key(|key| {
                let (task, handle) = abortable(work(key.clone()));
                running.push(task);
                handle
            });
        }
    }
}

/// Drives `tasks`, and never returns.
pub(crate) async fn keep_running<T>(tasks: &mut FuturesUnordered<impl Future>) -> T {
    while tasks.next().await.is_some() {}
    pending().await
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::sync::Arc;

    use metadata::{WebhookRecord, WebhookTarget};
    use parking_lot::Mutex;

    use super::*;
    use crate::testing::TestNode;

    /// The names of the pieces of work that have begun and are not dropped.
    #[derive(Default)]
    struct Running(Mutex<Vec<(String, std::sync::Weak<()>)>>);

    impl Running {
        async fn work(&self, name: String) {
            let alive = Arc::new(());
            self.0.lock().push((name, Arc::downgrade(&alive)));
            pending().await
        }

        fn after_polling(&self, runner: Pin<&mut impl Future<Output = ()>>) -> Vec<String> {
            assert_eq!(runner.now_or_never(), None, "a runner never returns");
            self.0.lock().iter().filter(|(_, alive)| alive.strong_count() > 0).map(|(name, _)| name.clone()).collect()
        }
    }

    #[test]
    fn work_of_the_leader_begins_anew_in_each_term() {
        let node = TestNode::new();
        let context = node.context();
        let running = Running::default();
        let work = || running.work(format!("term {:?}", context.node.leading_term(GroupId::META)));
        let mut runner = pin!(while_leading(&context, work));
        for (term, expected) in
            [(None, vec![]), (Some(2), vec!["term Some(2)"]), (Some(4), vec!["term Some(4)"]), (None, vec![])]
        {
            node.change(|state| state.leading_term = term);
            assert_eq!(running.after_polling(runner.as_mut()), expected);
        }
    }

    /// A restore assigns all of its attachments in one entry, so rows can share an id.
    #[test]
    fn each_assignment_of_each_row_has_its_own_work() {
        let node = TestNode::new();
        let context = node.context();
        let running = Running::default();
        let work = |name, id, _| running.work(format!("{name}{id}"));
        let own = |hook: &WebhookRecord| (hook.id > 0).then_some(hook.id);
        let mut runner = pin!(for_each_assigned(&context, |metadata| &metadata.webhooks, own, work));
        for (name, id, expected) in
            [("a", 1, vec!["a1"]), ("b", 1, vec!["a1", "b1"]), ("a", 2, vec!["b1", "a2"]), ("b", 0, vec!["a2"])]
        {
            let hook = WebhookRecord { id, target: WebhookTarget::default(), next: 0, delivered: None, failure: None };
            node.change(|state| drop(state.metadata.webhooks.insert(name.to_owned(), hook)));
            assert_eq!(running.after_polling(runner.as_mut()), expected);
        }
    }
}
