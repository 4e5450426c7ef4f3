//! Runs a connection until it ends or has to end.

/// Returns when `connection` has been dropped, which happens at its end or at that of `watcher`.
///
/// The connection gets a task of its own. In a shared one, each of its many wake-ups would also poll the watcher.
pub(crate) async fn run_until(connection: impl Future + Send + 'static, watcher: impl Future) {
    let mut task = tokio::spawn(async move { drop(connection.await) });
    tokio::select! {
        _ = &mut task => return,
        _ = watcher => task.abort(),
    }
    let _ = task.await;
}
