//! Background work: webhooks, alerts, Erlang attachments, images, volumes, backups, links, balancing, tiers, jobs for records, the cluster's
//! keys, and the topics that nodes write: the audit trail, the history, consoles and `__consumer_offsets`.
//!
//! A worker is an `async` function that acts as a client of its cluster. It reaches everything through the crate `ports` and
//! [its own ports](crate::ports), so a node and the simulator run the same code.
//! All workers share one way to do each of these:
//!
//! | need | use |
//! |---|---|
//! | work of the leader of `__meta` | `runners::while_leading` |
//! | work for each object that is assigned to this node | `runners::for_each_assigned` |
//! | repeat what failed | `retry::Retry` |
//! | append records that must not be doubled | `producer::Producer` |
//! | copy a file between nodes | `transfer` |
//! | time, tasks, the cluster's state and commands | [`Context`] |
//!
//! Invariants: this crate reads no real clock, opens no file or socket, and starts no task or thread by itself. Whenever two
//! futures are ready, their order is fixed. `cargo xtask tidy` checks both.

mod alerts;
mod apps;
mod attachments;
mod audit;
mod backups;
mod balance;
mod certificates;
mod cluster_keys;
mod conditions;
mod consoles;
mod context;
mod dead_letters;
mod each;
mod failure;
mod images;
pub mod limits;
mod links;
mod offsets_topic;
mod orphans;
mod pace;
pub mod ports;
mod producer;
pub mod queries;
mod retry;
mod runners;
mod scaling;
mod services;
#[cfg(test)]
mod testing;
mod tiers;
mod transaction;
mod transfer;
mod usage;
mod volumes;
mod webhooks;
mod write_rules;

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::mpsc;

pub use self::apps::ReplicaGates;
pub use self::attachments::{Attachments, LatestSample};
pub use self::audit::AuditBacklog;
pub use self::consoles::ConsoleLines;
pub use self::context::{Context, until_ready};
pub use self::failure::{Failure, Result};
pub use self::images::Images;
pub use self::offsets_topic::coordinated_groups;
pub use self::pace::Pace;
use self::ports::Ports;
pub use self::scaling::clients::AppClients;
pub use self::services::{Services, Stream};
pub use self::tiers::{Tiers, tier_folder};
pub use self::volumes::client::VolumeClient;
pub use self::volumes::shutdown::Shutdown;

/// The workers of one node.
pub struct Workers {
    pub attachments: Arc<Attachments>,
    pub consoles: mpsc::Sender<ConsoleLines>,
    pub images: Arc<Images>,
    pub shutdown: Arc<Shutdown>,
    pub tiers: Arc<Tiers>,
    /// By name. The node runs each of them until it stops; none returns.
    pub tasks: Vec<(&'static str, BoxFuture<'static, ()>)>,
}

impl Workers {
    /// Registers their services.
    #[must_use]
    pub fn new(context: &Context, services: &Services, ports: &Ports, pace: Pace) -> Workers {
        transfer::serve(context, services, &ports.files);
        scaling::survey::serve(services, ports);
        let attachments = Attachments::serve(context, services, ports);
        let images = Images::serve(context, services, ports);
        let tiers = Tiers::serve(services, ports, pace);
        let conditions = conditions::Conditions::serve(services, ports, &tiers);
        let backups = backups::Backups::serve(services, ports, &images, &tiers);
        let (consoles, console_queue) = mpsc::channel(limits::CONSOLES_WAITING_MAX);
        let tasks = vec![
            ("alerts", alerts::run(context.clone(), services.clone(), pace.alert_delay).boxed()),
            ("apps", apps::run(context.clone(), ports.clone()).boxed()),
            ("apps/certificates", certificates::run(context.clone(), ports.clone()).boxed()),
            ("apps/scaling", scaling::run(services.clone()).boxed()),
            ("apps/waking", scaling::clients::wake_for_clients(context.clone(), ports.clients.clone()).boxed()),
            ("audit", audit::run(context.clone(), ports.audit.clone()).boxed()),
            ("backups", backups.run().boxed()),
            ("beam", attachments.clone().run().boxed()),
            ("consumer-offsets", offsets_topic::run(context.clone()).boxed()),
            ("dead-letters", dead_letters::run(context.clone()).boxed()),
            ("jobs/each", each::run(services.clone(), consoles.clone()).boxed()),
            ("links", links::run(services, ports)),
            ("secrets/keys", cluster_keys::run(context.clone(), ports.secrets.clone()).boxed()),
            ("transactions/orphans", orphans::run(context.clone()).boxed()),
            ("vms/consoles", consoles::run(context.clone(), console_queue).boxed()),
            ("vms/images", images.clone().run().boxed()),
            ("vms/volumes", volumes::run(context.clone(), ports.volumes.clone()).boxed()),
            (
                "vms/volume-copies",
                volumes::copies::run(services.clone(), ports.clone(), pace.condition_interval).boxed(),
            ),
            ("webhooks", webhooks::run(context.clone(), ports.clone()).boxed()),
            ("history", usage::Usage::serve(services, ports.gauges.clone()).run().boxed()),
            ("balancer", balance::run(services, ports, &conditions, pace.balance_interval)),
            ("conditions", conditions.run(services.clone(), pace.condition_interval).boxed()),
            ("tiers", tiers.clone().run().boxed()),
        ];
        Workers { attachments, consoles, images, shutdown: Shutdown::serve(services), tiers, tasks }
    }
}
