//! Runs a connection until it ends or has to end.

use tokio::task::JoinHandle;

/// Returns when the future of `connection` has been dropped, which happens at its end or at that of `watcher`.
///
/// The connection has a task of its own. In a shared one, each of its many wake-ups would also poll the watcher. The caller
/// spawns it, because every future that passed it on would keep room for a copy.
pub(crate) async fn run_until<T>(mut connection: JoinHandle<T>, watcher: impl Future) {
    tokio::select! {
        _ = &mut connection => return,
        _ = watcher => connection.abort(),
    }
    let _ = connection.await;
}
