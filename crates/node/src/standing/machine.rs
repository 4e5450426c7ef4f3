//! Tells a machine from its clones.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// Some tools give a clone a new `/etc/machine-id`, and others only new network cards. The firmware's id would do for both, but
/// only root may read it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Machine {
    /// A hash, because machine-id(5) asks programs not to show the id itself.
    pub id: Option<String>,
    /// The addresses that its network cards came with.
    pub cards: BTreeSet<String>,
}

fn read(path: impl AsRef<std::path::Path>) -> Option<String> {
    Some(std::fs::read_to_string(path).ok()?.trim().to_owned()).filter(|text| !text.is_empty())
}

impl Machine {
    pub fn this() -> Machine {
        let hash = |id: String| {
            let digest = ring::digest::digest(&ring::digest::SHA256, format!("muster {id}").as_bytes());
            data_encoding::HEXLOWER.encode(&digest.as_ref()[..16])
        };
        let interfaces = std::fs::read_dir("/sys/class/net").into_iter().flatten().flatten().map(|entry| entry.path());
        let cards = interfaces
            .filter(|path| path.join("device").exists() && read(path.join("addr_assign_type")).as_deref() == Some("0"));
        // An id that systemd could not store is mounted over the file, and differs at each boot.
        let is_stored =
            |_: &String| !read("/proc/self/mountinfo").is_some_and(|mounts| mounts.contains(" /etc/machine-id "));
        Machine {
            id: read("/etc/machine-id").filter(is_stored).map(hash),
            cards: cards.filter_map(|path| read(path.join("address"))).collect(),
        }
    }

    /// What is unknown on either side does not count, and neither does a card that was added or taken out.
    pub fn differs_from(&self, other: &Machine) -> bool {
        let has_other_id = self.id.as_ref().zip(other.id.as_ref()).is_some_and(|(one, other)| one != other);
        has_other_id || !self.cards.is_empty() && !other.cards.is_empty() && self.cards.is_disjoint(&other.cards)
    }
}
