//! The checkers of background work. They see the committed commands and records, and what reaches the simulated stores,
//! receivers, hosts and Erlang nodes.

pub mod alerts;
pub mod apps;
pub mod backups;
pub mod balance;
pub mod cluster_keys;
pub mod holders;
pub mod images;
pub mod jobs;
pub mod links;
pub mod own_topics;
pub mod queue;
pub mod sleep;
pub mod tables;
pub mod tiers;
pub mod volumes;
pub mod webhooks;

pub use alerts::Alerts;
pub use backups::Backups;
pub use holders::Holders;
pub use images::Images;
pub use own_topics::OwnTopics;
pub use webhooks::Webhooks;
