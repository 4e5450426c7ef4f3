//! The rules of the state and of the queue. The simulator tests whole replicas.

use base::Mono;

use crate::image::{Change, Done, Error, Op};
use crate::limits::{BLOCKS_MAX, FULL_RETRY};
use crate::queue::Queue;
use crate::{Attachment, Command, Content, Refusal, Run, State, Trouble};

fn by(revision: u64) -> Attachment {
    Attachment { revision, ..Attachment::default() }
}

fn write(revision: u64, sequence: u64, block: u64) -> Command {
    Command::Write { by: by(revision), sequence, blocks: block..block + 1 }
}

#[test]
fn each_write_of_the_newest_attachment_is_applied_once() {
    let attach = |revision, writes| Command::Attach { by: by(revision), writes };
    let mut state = State::default();
    for (command, changes) in [
        (Command::Grow(256), Ok(true)),
        (attach(2, true), Ok(false)),
        (write(2, 1, 0), Ok(true)),
        (write(2, 0, 0), Ok(true)),
        (attach(2, true), Ok(false)),
        (write(2, 1, 0), Ok(false)),
        (write(2, 2, 256), Err(Refusal::Invalid)),
        (attach(1, false), Err(Refusal::Replaced)),
        (attach(4, false), Ok(false)),
        (attach(3, false), Ok(false)),
        (write(2, 2, 0), Err(Refusal::Replaced)),
        (write(4, 0, 0), Err(Refusal::Replaced)),
        (attach(5, true), Ok(false)),
        (write(5, 0, 0), Ok(true)),
    ] {
        assert_eq!(state.apply(1, &command.to_entry(&[])).map(|it| it.is_some()), changes, "{command:?}");
    }
    assert_eq!(state.check_access(by(4), &(0..1)), Err(Refusal::Replaced));
}

#[test]
fn the_table_of_the_largest_volume_is_small_and_forgets_no_change() {
    let mut state = State::default();
    state.apply(1, &Command::Grow(1 << 20).to_entry(&[])).unwrap();
    state.apply(2, &write(0, 0, 300 * 256).to_entry(&[1; 4096])).unwrap();
    state.apply(3, &write(0, 1, 0).to_entry(&[])).unwrap();
    assert!(state.table.changed_since(0, 0).eq([300]));
    state.apply(4, &Command::Grow(BLOCKS_MAX).to_entry(&[])).unwrap();
    assert!(state.table.changed_since(1, 290).eq(290..384));
    assert!(wire::encode(&state).len() < 200_000);
}

#[test]
fn a_read_sees_the_changes_before_it_and_no_later_one() {
    let hole = |blocks| Change::Put(Run { blocks, content: Content::Hole });
    let mut queue = Queue::new(Mono(0));
    queue.push(hole(0..2));
    queue.add(Op::Read(1..3), ());
    queue.push(hole(2..3));
    queue.add(Op::Read(7..8), ());
    let first = Some((0, Op::Write { changes: vec![hole(0..2)], reserve_bytes: crate::limits::RESERVE_BYTES }));
    assert_eq!([queue.poll(), queue.poll(), queue.poll()], [Some((2, Op::Read(7..8))), first.clone(), None]);
    queue.complete(0, Err(Error::Full));
    assert_eq!((queue.poll(), queue.trouble(false)), (None, Some(Trouble::Full)));
    queue.tick(Mono(0).plus(FULL_RETRY));
    assert_eq!(queue.poll(), first);
    queue.complete(0, Ok(Done::Nothing));
    assert_eq!([queue.poll(), queue.poll()], [Some((1, Op::Read(1..3))), None]);
    queue.complete(1, Ok(Done::Nothing));
    assert_eq!(
        queue.poll(),
        Some((0, Op::Write { changes: vec![hole(2..3)], reserve_bytes: crate::limits::RESERVE_BYTES }))
    );
}
