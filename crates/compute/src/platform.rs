//! Decides whether a guest that runs on one host can continue on another.

use minicbor::{Decode, Encode};

/// What a running guest depends on in its host.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Platform {
    /// The major and minor number of QEMU's release.
    #[n(0)]
    pub qemu: (u32, u32),
    /// `kvm` or `tcg`.
    #[n(1)]
    pub accelerator: String,
    #[n(2)]
    pub processor: String,
}

/// The major and minor number of a version such as `7.2.22`.
#[must_use]
pub fn qemu_release(version: &str) -> (u32, u32) {
    let mut numbers = version.split('.').map(|part| part.parse::<u32>().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}

impl Platform {
    /// Why this host cannot continue a guest of `source`. `has_cpu_model` says that the guest was given a named processor model.
    ///
    /// An emulated guest needs the same processor in any case, because its clock counts the host's cycles.
    #[must_use]
    pub fn refusal(&self, source: &Platform, has_cpu_model: bool) -> Option<String> {
        if self.accelerator != source.accelerator {
            return Some(format!(
                "runs guests with {}, and this one runs with {}",
                self.accelerator, source.accelerator
            ));
        }
        if self.qemu < source.qemu {
            let [here, there] = [self.qemu, source.qemu].map(|(major, minor)| format!("{major}.{minor}"));
            return Some(format!("has QEMU {here}, which cannot continue a guest of QEMU {there}"));
        }
        let is_kvm = self.accelerator == "kvm";
        if self.processor == source.processor || (is_kvm && has_cpu_model) {
            return None;
        }
        let remedy = if is_kvm { "; guests that start with the setting vm.cpu.model can move" } else { "" };
        Some(format!("has the processor {}, and the guest runs on {}{remedy}", self.processor, source.processor))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guest_moves_only_to_a_host_that_can_continue_it() {
        let host = |version, accelerator: &str, processor: &str| Platform {
            qemu: qemu_release(version),
            accelerator: accelerator.into(),
            processor: processor.into(),
        };
        for (source, target, has_cpu_model, refusal) in [
            (host("7.2.22", "tcg", "a"), host("7.2.4", "tcg", "a"), false, None),
            (host("7.2.22", "kvm", "a"), host("10.0.3", "kvm", "a"), false, None),
            (host("10.0.3", "kvm", "a"), host("7.2.22", "kvm", "a"), true, Some("has QEMU 7.2, which cannot")),
            (host("7.2", "kvm", "a"), host("7.2", "tcg", "a"), true, Some("runs guests with tcg")),
            (host("7.2", "kvm", "a"), host("7.2", "kvm", "b"), false, Some("vm.cpu.model")),
            (host("7.2", "kvm", "a"), host("7.2", "kvm", "b"), true, None),
            (host("7.2", "tcg", "a"), host("7.2", "tcg", "b"), true, Some("has the processor b")),
        ] {
            let found = target.refusal(&source, has_cpu_model);
            assert_eq!(found.is_some(), refusal.is_some(), "{source:?} to {target:?}: {found:?}");
            assert!(found.unwrap_or_default().contains(refusal.unwrap_or_default()));
        }
    }
}
