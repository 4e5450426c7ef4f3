//! An alert is raised once and cleared once, and a full disk raises at most one alert each time that it fills.

use std::collections::BTreeMap;

use base::NodeId;
use metadata::{AlertKey, Metadata};
use serde_json::Value;

pub const ONCE: &str = "each alert is announced once";
pub const NO_FALSE_COMFORT: &str = "an alert names what does not work, and its remedy helps";
/// The kind of alert for a full disk.
pub const DISK: &str = "disk_filling";

#[derive(Default)]
pub struct Alerts {
    /// The announced severity of each alert that is raised.
    raised: BTreeMap<AlertKey, String>,
    /// How often the disk of each node has filled.
    fillings: BTreeMap<NodeId, u64>,
    /// That number when it was last announced. A node that is renamed has another alert.
    announced_fillings: BTreeMap<(NodeId, AlertKey), u64>,
}

impl Alerts {
    pub fn disk_filled(&mut self, node: NodeId) {
        *self.fillings.entry(node).or_default() += 1;
    }

    /// A command has published `event`, and left `state`.
    ///
    /// # Errors
    /// If the event repeats an announcement.
    pub fn announced(&mut self, event: &Value, state: &Metadata) -> Result<(), String> {
        let text = |field: &str| event[field].as_str().unwrap_or_default().to_owned();
        let key = AlertKey { kind: text("alert"), subject: text("subject") };
        match text("event").as_str() {
            "alert.cleared" if self.raised.remove(&key).is_none() => {
                Err(format!("{key:?} is cleared, and was not raised"))
            }
            "alert.raised" => {
                let before = self.raised.insert(key.clone(), text("severity"));
                if before.is_some_and(|before| before != "warning" || text("severity") != "critical") {
                    return Err(format!("{key:?} is raised again, without having been cleared or got worse"));
                }
                let reporter = state.alerts.get(&key).and_then(|record| record.alert.reported_by);
                let Some(node) = reporter.filter(|_| key.kind == DISK) else { return Ok(()) };
                let fillings = self.fillings.get(&node).copied().unwrap_or(0);
                if self.announced_fillings.insert((node, key), fillings).unwrap_or(0) == fillings {
                    return Err(format!("the disk of node {node} raises an alert again, and has not filled again"));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
