//! The encodings of a live move. The other host, and the daemon that has started a guest, may be of another release.

use base::ClusterVersion;
use compute::Platform;

use super::machine::Machine;
use super::protocol::{FileName, Lane, Offer, OfferedDisk, Opening, Remainder, ToSource, ToTarget};
use crate::disks::Export;
use crate::fixtures::Fixtures;

const CRATE: &str = env!("CARGO_MANIFEST_DIR");
const V5: ClusterVersion = ClusterVersion::V5;

fn machine() -> Machine {
    Machine {
        platform: Platform { qemu: (7, 2), accelerator: "kvm".into(), processor: "processor".into() },
        hardware: vec!["-M".into(), "microvm".into()],
        memory_padding: 8_192,
        cpu_model: Some("Haswell".into()),
        boot: Some("/boot".into()),
    }
}

#[test]
fn messages_between_the_hosts() {
    let mut fixtures = Fixtures::of(CRATE, "moves");
    fixtures.each(|_| V5, &[Lane::Control, Lane::Disk("vol0".into()), Lane::Memory]);
    fixtures.encoding(V5, "Opening", &Opening { id: 1, lane: Lane::Memory });

    let offer = Offer {
        machine: machine(),
        boot_checksums: Some("checksums".into()),
        cpu_features: Some(vec![1, 2]),
        disks: vec![OfferedDisk { serial: "vol0".into(), bytes: 3, used_bytes: 4, snapshots: vec![5] }],
        clone_seed: Some([6; 32]),
    };
    let to_target = [
        ("Offer", ToTarget::Offer(Box::new(offer))),
        ("File", ToTarget::File { bytes: 1, used_bytes: 2 }),
        ("Chunk", ToTarget::Chunk(1, vec![2, 3])),
        ("EndOfFile", ToTarget::EndOfFile),
        ("Finished", ToTarget::Finished(Remainder { network: vec![1], log_offset: 2, halted_us: 3 })),
    ];
    fixtures.each_encoding(V5, to_target);
    let to_source = [
        ("FetchBoot", ToSource::Fetch(FileName::Boot(1))),
        ("FetchSeed", ToSource::Fetch(FileName::Seed)),
        ("FetchVolume", ToSource::Fetch(FileName::Volume(1, Some(2)))),
        ("Ready", ToSource::Ready(vec!["vol0".into()])),
    ];
    fixtures.each_encoding(V5, to_source);
    fixtures.finish();
}

#[test]
fn files_of_a_running_guest() {
    let mut fixtures = Fixtures::of(CRATE, "guests");
    fixtures.value(V5, "machine", &machine());
    let setup = guest_protocol::Setup {
        resumed: Some(true),
        folders: Some(vec!["/srv".into()]),
        extra_hosts: Some(vec![("db".into(), [192, 0, 2, 1].into())]),
        ..guest_protocol::Setup::default()
    };
    fixtures.value(V5, "setup", &setup);
    fixtures.finish();

    // `record.json` has one of these for each replicated volume.
    let stored = r#"{"volume":1,"group":2,"revision":3,"writes":true}"#;
    let export: Export = serde_json::from_str(stored).unwrap();
    assert_eq!(serde_json::to_string(&export).unwrap(), stored);
}
