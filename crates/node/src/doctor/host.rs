//! Clock, limits, QEMU and KVM.

use base::limits::{KAFKA_CONNECTIONS_MAX, KAFKA_SPARED_FILES};
use ports::Finding;
use rpc::human;
use vmm::{Accelerator, DetectError, Hypervisor};

use crate::config::Config;

/// With fewer, a node accepts fewer Kafka clients than it could.
const FILES_WANTED: u64 = (KAFKA_CONNECTIONS_MAX + KAFKA_SPARED_FILES) as u64;
/// Of the limit on open files.
const FILES_USED_PERCENT_MAX: u64 = 80;
const MEMORY_AVAILABLE_MIB_MIN: u64 = 256;

/// `files_max` is the node's limit on open files. Blocks.
pub(super) fn check(
    config: &Config,
    files_max: Option<u64>,
    hypervisor: &Result<Hypervisor, DetectError>,
) -> Vec<Finding> {
    let open = std::fs::read_dir("/proc/self/fd").map_or(0, |open| open.count() as u64);
    let mut findings = vec![clock(), open_files(open, files_max.unwrap_or(u64::MAX)), scheduling()];
    findings.extend(memory(config));
    findings.extend(virtualization(hypervisor));
    findings
}

fn clock() -> Finding {
    let (check, remedy) = ("clock", "run `timedatectl set-ntp true`, or install chrony; in a container, on its host");
    match runtime::clock_is_synchronized() {
        Ok(true) => Finding::ok(check, "a time service keeps the clock"),
        Ok(false) => Finding::warning(check, "no time service keeps the clock", remedy),
        Err(error) => Finding::warning(check, format!("it is unknown whether the clock is kept: {error}"), remedy),
    }
}

fn open_files(open: u64, limit: u64) -> Finding {
    let check = "open-files";
    let remedy =
        |wanted: u64| format!("raise the hard limit to {wanted} or more: LimitNOFILE= of the service, or `ulimit -Hn`");
    if open * 100 / limit.max(1) >= FILES_USED_PERCENT_MAX {
        let remedy = remedy(FILES_WANTED.max(2 * limit));
        Finding::warning(check, format!("{open} files are open, of at most {limit}"), remedy)
    } else if limit < FILES_WANTED {
        let message = format!("only {limit} files may be open, which limits the number of clients and partitions");
        Finding::warning(check, message, remedy(FILES_WANTED))
    } else {
        Finding::ok(check, format!("{limit} files may be open"))
    }
}

fn scheduling() -> Finding {
    let check = "scheduling";
    if runtime::may_run_in_real_time() {
        return Finding::ok(check, "real-time scheduling is allowed");
    }
    Finding::warning(
        check,
        "real-time scheduling is not allowed, so heartbeats may be late when the host is busy",
        "give the node CAP_SYS_NICE, as the packaged service does",
    )
}

fn memory(config: &Config) -> Option<Finding> {
    let check = "memory";
    if let Err(error) = kafka::check_overcommit(config.kafka_listen, config.kafka_allow_limited_address_space) {
        let text = error.to_string();
        let (message, remedy) = text.rsplit_once(". ").unwrap_or((&text, "remove the limit on address space"));
        return Some(Finding::error(check, message, remedy));
    }
    let mib = crate::host::proc_bytes("meminfo", "MemAvailable")? >> 20;
    let message = format!("{} of memory are available", human::mebibytes(mib));
    Some(match mib < MEMORY_AVAILABLE_MIB_MIN {
        true => Finding::warning(check, format!("only {message}"), "add memory, or stop VMs or other programs"),
        false => Finding::ok(check, message),
    })
}

fn virtualization(hypervisor: &Result<Hypervisor, DetectError>) -> Vec<Finding> {
    let unless = |remedy: &str| format!("{remedy}; ignore this on a host that runs no VMs");
    let found = match hypervisor {
        Ok(found) => found,
        Err(reason) => {
            let remedy = unless("install qemu-system-x86, qemu-utils, e2fsprogs and busybox-static");
            return vec![Finding::warning("qemu", format!("VMs cannot run: {reason}"), remedy)];
        }
    };
    let qemu = match vmm::missing_disk_tools().join(" and ") {
        missing if missing.is_empty() => Finding::ok("qemu", format!("QEMU {} is installed", found.version)),
        missing => Finding::warning("qemu", "the disks of VMs cannot be made", unless(&format!("install {missing}"))),
    };
    let kvm = match found.accelerator {
        Accelerator::Kvm => Finding::ok("kvm", "VMs use KVM"),
        Accelerator::Tcg => Finding::warning(
            "kvm",
            format!("VMs are emulated, which is slow and does not isolate them: {}", found.accelerator_reason),
            unless("give the node's user a working /dev/kvm"),
        ),
    };
    vec![qemu, kvm]
}

#[cfg(test)]
mod tests {
    use ports::Severity;

    use super::*;

    #[test]
    fn a_limit_that_is_low_or_nearly_reached_is_a_warning() {
        let severities = [(40, 1_024), (90_000, 100_000), (40, 100_000), (40, u64::MAX)];
        let severities = severities.map(|(open, limit)| open_files(open, limit).severity);
        assert_eq!(severities, [Severity::Warning, Severity::Warning, Severity::Ok, Severity::Ok]);
    }
}
