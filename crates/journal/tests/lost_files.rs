//! A log that lacks confirmed writes is refused, and a renewal leaves no dropped entry in any file.

use base::GroupId;
use journal::{FileId, JournalError};

use crate::support::{FakeDisk, Host, entries, entry};

const SEGMENT: u64 = 32 << 10;

fn last_index(disk: FakeDisk) -> Result<u64, JournalError> {
    Ok(Host::on(disk, SEGMENT, 1).recover()?.first().map_or(0, |group| group.last_index))
}

#[test]
fn no_file_can_vanish_or_go_back_unnoticed() {
    let mut host = Host::started(SEGMENT);
    host.birth(1, 1);
    let mut refused = 0;
    for index in 2..14 {
        let older = host.disk.clone();
        host.append(vec![entries(1, vec![entry(index, 1, &[7; 5_000])])]);
        host.idle();
        for file in host.disk.names() {
            let zeros = vec![0; host.disk.content(file).unwrap().len()];
            for content in [None, Some(&[][..]), Some(&zeros), older.content(file)] {
                let mut disk = host.disk.clone();
                disk.delete(file);
                content.into_iter().for_each(|content| disk.put(file, content.to_vec()));
                match last_index(disk) {
                    Ok(last) => assert_eq!(last, index, "{}", file.name()),
                    Err(error) => {
                        assert!(matches!(file, FileId::Wal(_)), "{error}");
                        refused += 1;
                    }
                }
            }
        }
    }
    assert!(refused > 48, "{refused}");
}

#[test]
fn a_segment_is_witnessed_before_its_first_round_is_confirmed() {
    for rounds in 1..30 {
        let mut host = Host::new(SEGMENT, rounds);
        host.recover().unwrap();
        host.birth(1, 1);
        for index in 2..2 + rounds {
            host.append(vec![entries(1, vec![entry(index, 1, &[7; 9_000])])]);
            while host.persisted().is_none() {
                assert!(host.step());
            }
        }
        let mut disk = host.crash(true).disk;
        let newest = disk.opened_segments().pop().unwrap();
        disk.delete(newest);
        match last_index(disk) {
            Err(JournalError::Corrupt { file, .. }) if newest == FileId::Wal(1) => assert_eq!(file, newest.name()),
            found => assert_eq!(found, Err(JournalError::Shortened { file: newest.name() })),
        }
    }
}

#[test]
fn a_renewal_leaves_what_was_removed_in_no_file() {
    const SECRET: &[u8] = b"personal";
    for rounds in 1..20 {
        let mut host = Host::started(SEGMENT);
        host.birth(1, 1);
        host.birth(2, 2);
        host.append(vec![entries(1, vec![entry(2, 1, b"stays")])]);
        for index in 2..2 + rounds {
            host.append(vec![entries(2, vec![entry(index, 1, &SECRET.repeat(700))])]);
            host.settle();
        }
        host.journal.remove(GroupId(2));
        host.idle();
        host.journal.renew_files();
        (0..3).for_each(|_| host.idle());
        assert!(!host.journal.is_renewing(), "after {rounds} rounds");
        for file in host.disk.names() {
            assert!(!host.disk.content(file).unwrap().windows(SECRET.len()).any(|it| it == SECRET), "{}", file.name());
        }
        assert_eq!(host.restart().0.read(1, 2, 2), Ok(vec![entry(2, 1, b"stays")]));
    }
}
