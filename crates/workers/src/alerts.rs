//! Raises and clears alerts while this node leads `__meta`. [`AlertWatch`] decides which.

use alerts::AlertWatch;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{ClusterVersion, Millis};
use engine::{Request, Target};
use metadata::Command;

use crate::runners::while_leading;
use crate::{Context, Services};

/// How often the nodes are asked while an alert waits to be raised or cleared.
const CHECKS_PER_DELAY: u64 = 6;
const CHECK_PAUSE_MIN: Millis = Millis(500);

pub(crate) async fn run(context: Context, services: Services, delay: Millis) {
    while_leading(&context, || watch(&context, &services, delay)).await;
}

async fn watch(context: &Context, services: &Services, delay: Millis) {
    let pause = Millis(delay.0 / CHECKS_PER_DELAY).max(CHECK_PAUSE_MIN);
    let mut watch = AlertWatch::new(delay);
    context.until(|metadata| metadata.cluster_version >= ClusterVersion::V3).await;
    loop {
        context.sleep(pause).await;
        for change in watch.check(services, &context.metadata(), context.now()).await {
            // A leader that is cut off finds every node silent, so its commands must not be forwarded to the next leader.
            let request = Request::Command(Command::ChangeAlert { change });
            if let Err(failure) = context.request(REQUEST_DEADLINE_DEFAULT, Target::Here, request).await {
                tracing::warn!(reason = failure.message, "cannot record an alert; trying again");
            }
        }
    }
}
