//! The features of a guest's processor under KVM.
//!
//! `-cpu host` gives a guest whatever this host offers. That depends on the microcode and the kernel, not only on the model. A
//! saved guest has chosen its code by those features, and would crash later, or lose a mitigation, where one is missing.

use std::collections::BTreeSet;
use std::io;

use serde_json::{Value, json};

use crate::disks::monitor::{Monitor, said};

#[derive(PartialEq, Eq, Debug)]
pub(crate) struct CpuFeatures(BTreeSet<String>);

impl CpuFeatures {
    /// Those that this QEMU gives its guest.
    pub(crate) async fn of_host(monitor: &mut Monitor) -> io::Result<CpuFeatures> {
        let arguments = json!({ "type": "static", "model": { "name": "host" } });
        CpuFeatures::from_expansion(&monitor.execute("query-cpu-model-expansion", arguments).await?)
    }

    fn from_expansion(answer: &Value) -> io::Result<CpuFeatures> {
        let properties = answer["model"]["props"].as_object().ok_or_else(|| said("no features of the processor"))?;
        let present = properties.iter().filter(|(_, value)| **value == true);
        Ok(CpuFeatures(present.map(|(name, _)| name.clone()).collect()))
    }

    pub(crate) fn decode(bytes: &[u8]) -> CpuFeatures {
        CpuFeatures(String::from_utf8_lossy(bytes).lines().map(str::to_owned).collect())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        self.0.iter().flat_map(|name| name.bytes().chain(*b"\n")).collect()
    }

    /// The features of `saved` that this processor does not have.
    pub(crate) fn lacks(&self, saved: &CpuFeatures) -> Vec<String> {
        saved.0.difference(&self.0).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn features(properties: Value) -> CpuFeatures {
        CpuFeatures::from_expansion(&json!({ "model": { "name": "base", "props": properties } })).unwrap()
    }

    #[test]
    fn a_host_may_have_more_features_but_not_fewer() {
        let saved = features(json!({ "avx": true, "rtm": true, "hle": true, "sgx": false, "family": 6 }));
        assert_eq!(CpuFeatures::decode(&saved.encode()), saved);
        let updated = features(json!({ "avx": true, "rtm": false, "md-clear": true, "family": 6 }));
        assert_eq!(updated.lacks(&saved), ["hle", "rtm"]);
        assert!(features(json!({ "avx": true, "rtm": true, "hle": true, "sgx": true })).lacks(&saved).is_empty());
        assert!(CpuFeatures::from_expansion(&json!({})).is_err());
    }
}
