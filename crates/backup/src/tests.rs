use std::path::Path;

use super::*;

const PASSPHRASE: &str = "correct horse battery";
const VERSION: base::ClusterVersion = base::ClusterVersion::V6;

async fn store(path: &Path) -> Store {
    Store::at(path.to_str().unwrap(), &S3Options::default(), true).await.unwrap()
}

fn summary(number: i64) -> Summary {
    Summary { name: number.to_string(), created_ms: number, cluster: "a".into(), ..Summary::default() }
}

async fn write(repository: &Repository, number: i64, chunks: &[&str]) -> Summary {
    let work = async |writer: std::sync::Arc<Writer>| {
        writer.build_on(&repository.latest("a").await.unwrap_or_default());
        for chunk in chunks {
            writer.put(chunk.as_bytes().to_vec()).await?;
        }
        writer.finish(summary(number), b"contents".to_vec()).await
    };
    repository.write("me", VERSION, false, work).await.unwrap()
}

async fn read(repository: &Repository, name: &str) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for id in repository.backup(name).await?.chunks {
        all.push(String::from_utf8(repository.chunk(id).await?).unwrap());
    }
    all.sort();
    Ok(all)
}

#[tokio::test]
async fn every_changed_or_missing_byte_is_noticed() {
    for passphrase in [None, Some(PASSPHRASE)] {
        let folder = tempfile::tempdir().unwrap();
        let repository = Repository::open_or_create(store(folder.path()).await, passphrase).await.unwrap();
        write(&repository, 1, &["a visible text"]).await;
        let chunk = repository.latest("a").await.unwrap().chunks.pop_first().unwrap();
        for file in ["backups/1".to_owned(), chunk.path()].map(|file| folder.path().join(file)) {
            let whole = std::fs::read(&file).unwrap();
            assert!(passphrase.is_none() || !String::from_utf8_lossy(&whole).contains("visible"));
            for at in 0..whole.len() {
                let mut altered = whole.clone();
                altered[at] ^= 0x10;
                for bad in [&altered[..], &whole[..at]] {
                    std::fs::write(&file, bad).unwrap();
                    assert!(read(&repository, "1").await.is_err(), "byte {at} of {}", file.display());
                }
            }
            std::fs::write(&file, whole).unwrap();
        }
        assert_eq!(read(&repository, "1").await.unwrap(), ["a visible text"]);
    }
}

#[tokio::test]
async fn a_store_opens_only_as_it_was_created() {
    let [plain, encrypted] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let open = async |path: &Path, passphrase| Repository::open_or_create(store(path).await, passphrase).await.err();
    assert!(matches!(open(encrypted.path(), Some("short")).await, Some(Error::Invalid(_))));
    assert_eq!((open(plain.path(), None).await, open(encrypted.path(), Some(PASSPHRASE)).await), (None, None));
    assert_eq!(open(plain.path(), Some(PASSPHRASE)).await, Some(Error::NotEncrypted));
    assert_eq!(open(encrypted.path(), None).await, Some(Error::PassphraseMissing));
    assert_eq!(open(encrypted.path(), Some("incorrect horse battery")).await, Some(Error::PassphraseWrong));
    std::fs::write(plain.path().join("muster-store.json"), r#"{"format":2}"#).unwrap();
    assert!(matches!(open(plain.path(), None).await, Some(Error::Newer { format: 2, .. })));
}

#[tokio::test]
async fn chunks_are_shared_and_go_with_their_last_backup() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::open_or_create(store(folder.path()).await, None).await.unwrap();
    let stored = async || repository.store.chunks().await.unwrap().len();
    write(&repository, 1, &["old", "both"]).await;
    let newest = write(&repository, 2, &["both"]).await;
    assert_eq!(newest.added_bytes, 0);
    assert_eq!(repository.expire(Retention { count: 1, ..Retention::default() }, &newest).await.unwrap(), ["1"]);

    // Neither while another cluster writes, nor while a backup cannot be read.
    let meanwhile = repository.write("other", VERSION, false, async |_| repository.collect("me").await).await;
    assert_eq!(meanwhile, Err(Error::Locked("writing")));
    std::fs::write(folder.path().join("backups/0"), "damaged").unwrap();
    assert!(matches!(repository.collect("me").await, Err(Error::Damaged { .. })));
    assert_eq!(stored().await, 2);

    repository.delete("0").await.unwrap();
    repository.collect("me").await.unwrap();
    assert_eq!((stored().await, read(&repository, "2").await.unwrap()), (1, vec!["both".to_owned()]));
}

#[tokio::test]
async fn a_chunk_of_another_size_is_written_again() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::open_or_create(store(folder.path()).await, None).await.unwrap();
    write(&repository, 1, &["shared"]).await;
    let file = folder.path().join(repository.codec.hash(b"shared").path());
    for (number, bytes) in [(2, 0), (3, 5), (4, 500)] {
        std::fs::File::options().write(true).open(&file).unwrap().set_len(bytes).unwrap();
        write(&repository, number, &["shared"]).await;
        assert_eq!(read(&repository, &number.to_string()).await.unwrap(), ["shared"]);
    }
}

#[tokio::test]
async fn damage_is_found_in_turn_and_before_a_sound_backup_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::open_or_create(store(folder.path()).await, None).await.unwrap();
    write(&repository, 1, &["first"]).await;
    write(&repository, 2, &["second"]).await;
    write(&repository, 3, &["third"]).await;
    let id = repository.codec.hash(b"second");
    std::fs::write(folder.path().join(id.path()), repository.codec.pack(b"sec0nd")).unwrap();
    let mut found = Vec::new();
    for number in 0..limits::CHECK_SHARES_MAX {
        let large = Summary { number, bytes: u64::MAX, ..summary(3) };
        found.extend(repository.check_earlier(&large).await.unwrap());
        let damage = repository.check_new(&large, vec![id], Some(Retention::default())).await.unwrap();
        assert!(damage.contains_key(&id));
    }
    assert_eq!(found, ["2"]);
    for (name, damaged) in [("1", false), ("2", true), ("4", false)] {
        assert_eq!(repository.is_damaged(name).await.unwrap(), damaged, "backup {name}");
    }
    std::fs::write(folder.path().join("backups/1"), "").unwrap();
    assert!(repository.check_earlier(&summary(3)).await.unwrap().contains(&"1".to_owned()));
}

/// The list of backups that these clusters made one after the other, with these times.
fn made(backups: &[(&str, i64)]) -> Vec<Listed> {
    let mut listed = Vec::new();
    for (cluster, time) in backups {
        let summary = Summary { cluster: (*cluster).into(), ..summary(*time) }.after(&listed);
        listed.push(Listed { name: summary.name.clone(), summary: Ok(summary) });
    }
    listed.sort_by_key(|it| it.name.clone());
    latest::sort(listed)
}

#[test]
fn latest_is_the_last_backup_of_this_cluster() {
    let mut shared = made(&[("a", 1), ("a", 9), ("a", 2), ("b", 3)]);
    assert_eq!(["a", "b"].map(|cluster| latest::choose(&shared, cluster)), [Ok(Some("2")), Ok(Some("3"))]);
    assert_eq!(latest::choose(&shared, "new"), Err(Error::Ambiguous("2 (cluster a), 3 (cluster b)".into())));
    assert_eq!(latest::choose(&made(&[("a", 1), ("a", 2)]), "new"), Ok(Some("2")));
    shared.push(Listed { name: "4".into(), summary: Err(Error::altered("4")) });
    shared.sort_by_key(|it| it.name.clone());
    assert_eq!(latest::choose(&latest::sort(shared), "a"), Ok(Some("4")));
}

#[test]
fn neither_a_wrong_clock_nor_an_incomplete_backup_expires_the_others() {
    let retention = Retention { count: 1, age_ms: 3, step_ms_max: Some(2) };
    for (times, expired) in [(&[10, 11, 12, 90][..], "10"), (&[10, 11, 90, 13], ""), (&[90, 11, 13, 15], "11 90")] {
        let listed = made(&times.iter().map(|time| ("a", *time)).collect::<Vec<_>>());
        let newest = listed.last().unwrap().summary.clone().unwrap();
        assert_eq!(retention.expired(&listed, &newest).join(" "), expired);
        assert!(retention.expired(&listed, &Summary { incomplete: true, ..newest }).is_empty());
    }
}

#[test]
fn a_backup_that_is_dated_too_early_takes_no_others_with_it() {
    let listed = made(&[("a", 80), ("a", 81), ("a", 10), ("a", 83)]);
    let retention = Retention { count: 1, age_ms: 5, step_ms_max: None };
    assert_eq!(retention.expired(&listed, listed[3].summary.as_ref().unwrap()), ["10"]);
}

#[test]
fn a_backup_that_ends_late_does_not_expire_the_next_one() {
    // The clock of the node that makes the next one may be behind.
    for next in [30, 15] {
        let late = made(&[("a", 10), ("a", 20)]).pop().unwrap();
        let mut listed = made(&[("a", 10), ("a", next)]);
        let newest = late.summary.clone().unwrap();
        listed.push(late);
        let retention = Retention { count: 1, age_ms: 0, step_ms_max: None };
        assert_eq!(retention.expired(&latest::sort(listed), &newest), ["10"]);
    }
}

#[test]
fn the_last_backup_and_the_last_complete_one_before_each_recovery_stay() {
    let mut all: Vec<_> = (1..=7).map(summary).collect();
    all.iter_mut().zip([0, 0, 0, 1, 1, 2, 2]).for_each(|(it, incarnation)| it.incarnation = incarnation);
    all[2].incomplete = true;
    let listed: Vec<_> = all.iter().map(|it| Listed { name: it.name.clone(), summary: Ok(it.clone()) }).collect();
    assert_eq!(Retention { count: 1, age_ms: 0, step_ms_max: None }.expired(&listed, &all[6]), ["6", "4", "1"]);
}

#[test]
fn the_last_backup_and_the_last_complete_one_before_each_revival_stay() {
    let mut all: Vec<_> = (1..=7).map(summary).collect();
    all.iter_mut().zip([0, 0, 0, 3, 3, 4, 4]).for_each(|(it, revivals)| it.revivals = revivals);
    all[2].incomplete = true;
    let listed: Vec<_> = all.iter().map(|it| Listed { name: it.name.clone(), summary: Ok(it.clone()) }).collect();
    assert_eq!(Retention { count: 1, age_ms: 0, step_ms_max: None }.expired(&listed, &all[6]), ["6", "4", "1"]);
}

#[tokio::test]
async fn a_writer_whose_lock_was_taken_for_expired_finishes_no_backup() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::at(folder.path().to_str().unwrap(), &S3Options::default(), true).await.unwrap();
    let repository = Repository::open_or_create(store, None).await.unwrap();
    let suspended = async |writer: std::sync::Arc<Writer>| {
        std::fs::remove_file(folder.path().join("locks/me.writing")).unwrap();
        writer.finish(summary(1), Vec::new()).await
    };
    assert_eq!(repository.write("me", VERSION, false, suspended).await, Err(Error::LockLapsed));
    assert!(repository.list().await.unwrap().is_empty());
}

#[tokio::test]
async fn a_renewal_that_arrives_late_does_not_mend_a_broken_lock() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::open_or_create(store(folder.path()).await, None).await.unwrap();
    let suspended = async |writer: std::sync::Arc<Writer>| {
        let lock = folder.path().join("locks/me.writing");
        let long_ago = std::time::SystemTime::now() - 2 * limits::STORE_LOCK_LIFETIME;
        std::fs::File::open(&lock).unwrap().set_modified(long_ago).unwrap();
        repository.collect("other").await.unwrap();
        std::fs::write(lock, "").unwrap();
        writer.finish(summary(1), Vec::new()).await
    };
    assert_eq!(repository.write("me", VERSION, false, suspended).await, Err(Error::LockLapsed));
    write(&repository, 2, &["the next job is not held up"]).await;
}

#[tokio::test]
async fn a_deletion_that_arrives_late_damages_no_backup() {
    let folder = tempfile::tempdir().unwrap();
    let repository = Repository::open_or_create(store(folder.path()).await, Some(PASSPHRASE)).await.unwrap();
    write(&repository, 1, &["again"]).await;
    let mut late = Vec::new();
    for number in 1..4 {
        let id = repository.backup(&number.to_string()).await.unwrap().chunks.pop_first().unwrap();
        repository.delete(&number.to_string()).await.unwrap();
        // The deleter gets as far as its announcement, and has no lock any more.
        let attempt = repository.store.condemned().await.unwrap().next_attempt("other");
        assert_eq!(repository.store.delete_chunks("other", attempt, &[id]).await, Err(Error::LockLapsed));
        late.push(id);

        write(&repository, number + 1, &["again"]).await;
        // An attempt that succeeds must not withdraw the earlier announcement.
        repository.collect("other").await.unwrap();
        assert_eq!(write(&repository, number + 1, &["again"]).await.added_bytes, 0);
        for id in &late {
            repository.store.delete(&id.path()).await.unwrap();
        }
        assert_eq!(read(&repository, &(number + 1).to_string()).await.unwrap(), ["again"]);
    }
    assert_eq!(repository.store.list(store::CONDEMNED).await.unwrap().len(), late.len());
}

#[test]
fn retention_keeps_by_count_or_age_within_a_cluster_and_kind() {
    let mut all: Vec<_> = (1..=6).map(summary).collect();
    (all[0].cluster, all[1].scheduled) = ("b".into(), true);
    let listed: Vec<_> = all.iter().map(|it| Listed { name: it.name.clone(), summary: Ok(it.clone()) }).collect();
    for (count, age_ms, expired) in [(0, 0, "5 4 3"), (2, 0, "4 3"), (1, 2, "3"), (3, 1, "3"), (9, 0, "")] {
        assert_eq!(Retention { count, age_ms, step_ms_max: None }.expired(&listed, &all[5]).join(" "), expired);
    }
}

/// No request is made: opening a store only builds its client.
#[tokio::test]
async fn s3_needs_both_keys_and_shows_neither() {
    let text = |text: &str| Some(text.to_owned());
    let local = S3Options { endpoint: text("http://127.0.0.1:1"), ..S3Options::default() };
    let whole = S3Options { access_key_id: text("id"), secret_access_key: text("hidden"), ..local.clone() };
    for (name, options) in [
        ("s3://bucket", local.clone()),
        ("s3://bucket", S3Options { access_key_id: text("id"), ..local }),
        ("s3://bucket", S3Options { secret_access_key: text(""), ..whole.clone() }),
        ("s3://bucket", S3Options { access_key_id: text("hidden\nline"), ..whole.clone() }),
        ("s3://bucket", S3Options { endpoint: text("http://id:hidden@127.0.0.1:1"), ..whole.clone() }),
        ("s3://id:hidden@bucket", whole.clone()),
        ("/a/directory", whole.clone()),
        ("relative", S3Options::default()),
    ] {
        let refusal = Store::at(name, &options, false).await.err().unwrap();
        assert!(matches!(&refusal, Error::Invalid(text) if !text.contains("hidden")), "{name}: {refusal}");
    }
    assert!(Store::at("s3://bucket/a/b/", &whole, false).await.is_ok());
}
