//! A restored cluster has every row of the original that did not change while the backup was made.

use std::collections::BTreeMap;

use metadata::{Metadata, TopicRecord};

/// The rows that a restore brings back unchanged, as text.
fn rows(state: &Metadata) -> BTreeMap<String, String> {
    let mut rows = BTreeMap::new();
    // A key with a lease may expire before it is compared.
    for (key, record) in state.kv.range("", None).filter(|(_, record)| record.lease.is_none()) {
        rows.insert(format!("key {key}"), format!("{record:?}"));
    }
    for (name, secret) in &state.secrets {
        rows.insert(format!("secret {name}"), format!("{:?}", secret.value.bytes));
    }
    for (name, value) in &state.cluster_settings {
        rows.insert(format!("setting {name}"), value.clone());
    }
    for (entity, quotas) in &state.quotas {
        rows.insert(format!("quotas of {entity:?}"), format!("{quotas:?}"));
    }
    let is_reserved = |name: &str| ["muster.", "vm.", "__"].iter().any(|prefix| name.starts_with(prefix));
    for (name, topic) in state.topics.iter().filter(|(name, _)| !is_reserved(name)) {
        rows.insert(format!("topic {name}"), format!("{} partitions", topic.partitions.len()));
    }
    for authority in &state.authorities {
        rows.insert(format!("authority {:?}", authority.certificate), format!("{:?}", authority.key.bytes));
    }
    rows.insert("ACLs".to_owned(), state.acls.count().to_string());
    rows
}

/// `before` and `after` are the original's states around the backup.
///
/// # Errors
/// Names the first row that differs.
pub fn compare(before: &Metadata, after: &Metadata, restored: &Metadata) -> Result<(), String> {
    let is_made_anew = |(name, topic): &(&String, &TopicRecord)| {
        before.topics.get(*name).is_some_and(|earlier| earlier.partitions[0] != topic.partitions[0])
    };
    // The backup may have been made while such a topic did not exist.
    let made_anew = Vec::from_iter(after.topics.iter().filter(is_made_anew).map(|(name, _)| format!("topic {name}")));
    let mut after = rows(after);
    after.retain(|name, _| !made_anew.contains(name));
    let restored = rows(restored);
    for (name, value) in rows(before) {
        if after.get(&name) == Some(&value) && restored.get(&name) != Some(&value) {
            return Err(format!("{name} was {value}, and is restored as {:?}", restored.get(&name)));
        }
    }
    Ok(())
}
