//! Counts what one request costs the core. Allocations stand in for instructions, which virtual machines often cannot count.

use base::{Now, RequestId, TopicId, limits};
use journal::{DiskDone, DiskOpKind};
use metadata::Command;

use crate::{Acks, CoreConfig, Density, Effect, Event, Formation, NodeCore, Produce, Request, Target};

/// From a batch's arrival to its answer. Lower it whenever the code allows.
const ALLOCATIONS_MAX: u64 = 30;

fn founder() -> NodeCore {
    let segment_bytes = limits::WAL_SEGMENT_BYTES;
    let config = CoreConfig {
        formation: Formation::Bootstrap,
        segment_bytes,
        sector_bytes: journal::BLOCK_BYTES,
        density: Density::of(segment_bytes),
        ..crate::requests::tests::core().config
    };
    NodeCore::new(config, Now::default())
}

/// Runs the core on a disk that keeps nothing. Returns whether a request has succeeded.
fn tell(core: &mut NodeCore, now: Now, event: Event) -> bool {
    core.handle(now, event);
    let mut succeeded = false;
    for effect in core.flush(now) {
        succeeded |= match effect {
            Effect::Disk(op) => {
                let done = if op.kind == DiskOpKind::List { DiskDone::Listed(Vec::new()) } else { DiskDone::Done };
                tell(core, now, Event::Disk { op: op.id, result: Ok(done) })
            }
            other => matches!(other, Effect::Reply { outcome: Ok(_), .. }),
        };
    }
    succeeded
}

fn ask(core: &mut NodeCore, now: Now, request: Request) -> bool {
    let deadline = now.mono.plus(limits::REQUEST_DEADLINE_DEFAULT);
    tell(core, now, Event::Request { id: RequestId(1), deadline, target: Target::Here, request })
}

fn pass(core: &mut NodeCore, now: &mut Now) {
    for _ in 0..20 {
        now.mono = now.mono.plus(limits::TICK);
        tell(core, *now, Event::Tick);
    }
}

#[test]
fn a_produce_request_takes_few_allocations() {
    let (mut core, mut now) = (founder(), Now::default());
    pass(&mut core, &mut now);
    let create = Command::CreateTopic {
        name: "t".into(),
        topic_id: TopicId([9; 16]),
        partitions: 1,
        replication_factor: Some(1),
        config: Vec::new(),
    };
    assert!(ask(&mut core, now, Request::Command(create)));
    pass(&mut core, &mut now);
    let batches = vec![stream::encode_batch(&[stream::Record::default()], None).unwrap()];
    let produce = Produce { group: core.metadata().topics["t"].partitions[0], acks: Acks::All, batches };
    let requests = vec![Request::Produce(produce); 1_000];
    let counted =
        allocation_counter::measure(|| assert!(requests.into_iter().all(|request| ask(&mut core, now, request))));
    let each = counted.count_total / 1_000;
    assert!(each <= ALLOCATIONS_MAX, "{each} allocations");
}
