use std::time::{Duration, Instant, SystemTime};

use futures::FutureExt;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::*;
use crate::limits::STORE_LOCK_LIFETIME;
use crate::lock::Lock;

const STORED: &str = "200 OK\r\netag: \"1\"\r\n\r\n";

/// A store at a server on loopback. `answer` gets the head of each request, and gives the response from its status on.
async fn served(mut answer: impl FnMut(&str) -> &'static str + Send + 'static) -> Store {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let options = S3Options {
        endpoint: Some(format!("http://{}", listener.local_addr().unwrap())),
        access_key_id: Some("KEY-ID".into()),
        secret_access_key: Some("SECRET".into()),
        session_token: Some("SESSION".into()),
        ..S3Options::default()
    };
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let mut head = String::new();
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            stream.write_all(format!("HTTP/1.0 {}", answer(&head)).as_bytes()).await.unwrap();
        }
    });
    Store::at("s3://bucket", &options, false).await.unwrap()
}

#[tokio::test]
async fn a_put_has_a_checksum_unless_that_is_refused() {
    let has_checksum =
        |head: &str| head.contains("x-amz-checksum-sha256: 47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=");
    let locked = served(move |head| if has_checksum(head) { STORED } else { "400 No\r\n\r\n" }).await;
    locked.put("a", Vec::new()).await.unwrap();

    for refusal in ["400 No\r\n\r\nUnsupported header", "403 No\r\n\r\n<Code>SignatureDoesNotMatch</Code>"] {
        let mut refusals = [refusal].into_iter();
        let answer =
            move |head: &str| if has_checksum(head) { refusals.next().expect("it is tried once") } else { STORED };
        let older = served(answer).await;
        older.put("a", Vec::new()).await.unwrap();
        older.put("b", Vec::new()).await.unwrap();
    }
}

#[tokio::test]
async fn a_transient_error_is_repeated_whatever_its_status() {
    let mut troubles =
        ["400 No\r\n\r\n<Code>RequestTimeout</Code>", "409 No\r\n\r\n<Code>OperationAborted</Code>"].into_iter();
    let store = served(move |_| troubles.next().unwrap_or("404 No\r\n\r\n")).await;
    assert_eq!(store.get("a").await, Ok(None));
}

#[tokio::test]
async fn a_listing_that_breaks_off_is_repeated() {
    let mut troubles = ["200 OK\r\ncontent-length: 99\r\n\r\n<ListBucket"].into_iter();
    let store = served(move |_| troubles.next().unwrap_or("200 OK\r\n\r\n<ListBucketResult></ListBucketResult>")).await;
    assert!(store.list("chunks").await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "part of the long suite"]
async fn a_request_that_fails_late_is_repeated() {
    let mut troubles = ["400 No\r\n\r\n<Code>RequestTimeout</Code>"].into_iter();
    let late = move |_: &str| {
        troubles.next().inspect(|_| std::thread::sleep(crate::limits::STORE_RETRY_MAX)).unwrap_or(STORED)
    };
    served(late).await.put("a", Vec::new()).await.unwrap();
}

#[tokio::test]
async fn a_redirect_is_followed() {
    let store =
        served(
            |head| {
                if head.starts_with("GET /there ") { "404 No\r\n\r\n" } else { "307 On\r\nlocation: /there\r\n\r\n" }
            },
        )
        .await;
    assert_eq!(store.get("a").await, Ok(None));
}

#[tokio::test]
async fn a_session_token_is_sent_and_not_shown() {
    let expired = "400 No\r\n\r\n<Code>ExpiredToken</Code><Message>SESSION is old</Message>";
    let store = served(move |head| if head.contains("x-amz-security-token: SESSION") { expired } else { STORED }).await;
    let said = store.put("a", Vec::new()).await.unwrap_err().to_string();
    assert!(said.contains("ExpiredToken: ... is old; give new keys"), "{said}");
}

#[tokio::test]
async fn retry_after_is_honoured() {
    let mut troubles = ["503 Slow Down\r\nretry-after: 1\r\n\r\n"].into_iter();
    let store = served(move |_| troubles.next().unwrap_or(STORED)).await;
    let began = Instant::now();
    store.put("a", Vec::new()).await.unwrap();
    assert!(began.elapsed() >= Duration::from_secs(1));
}

#[tokio::test]
#[ignore = "part of the long suite"]
async fn an_outage_is_waited_for_as_long_as_stated() {
    let store = served(|_| "503 Slow Down\r\n\r\n").await;
    let began = Instant::now();
    assert!(store.put("a", Vec::new()).await.unwrap_err().to_string().contains("503"));
    assert!(began.elapsed() >= crate::limits::STORE_RETRY_MAX);
}

#[test]
fn a_virtual_host_begins_with_the_bucket() {
    assert_eq!(s3::endpoint("https://s3.example:9000", Some("b")).unwrap().as_str(), "https://b.s3.example:9000/");
    assert!(s3::endpoint("http://127.0.0.1:9000", Some("b")).is_err());
}

#[tokio::test(start_paused = true)]
async fn work_does_not_go_on_after_a_freeze_that_outlasted_its_lock() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::at(folder.path().to_str().unwrap(), &S3Options::default(), true).await.unwrap();
    let long = tokio::time::sleep(STORE_LOCK_LIFETIME * 3).map(Ok::<_, Error>);
    assert_eq!(store.locked("me", Lock::Deleting, long).await, Ok(()));
    let frozen = tokio::time::advance(STORE_LOCK_LIFETIME).map(Ok);
    assert_eq!(store.locked("me", Lock::Deleting, frozen).await, Err(Error::LockLapsed));
}

#[tokio::test]
async fn half_written_files_go_once_nobody_writes_them() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::at(folder.path().to_str().unwrap(), &S3Options::default(), true).await.unwrap();
    let files = [("chunks/ab/ab", 9_000), ("chunks/ab/ab#1", 5), ("chunks/ab/ab#2", 9_000), ("backups/1#1", 9_000)];
    let paths = files.map(|(name, age_s)| {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::File::create(&path).unwrap().set_modified(SystemTime::now() - Duration::from_secs(age_s)).unwrap();
        path
    });
    let left = || store.locked("me", Lock::Writing, async { Ok::<_, Error>(paths.each_ref().map(|it| it.exists())) });
    store.put("locks/other.writing", Vec::new()).await.unwrap();
    assert_eq!(left().await.unwrap(), [true, true, false, false]);
    store.delete("locks/other.writing").await.unwrap();
    assert_eq!(left().await.unwrap(), [true, false, false, false]);

    std::fs::File::create(&paths[0]).unwrap().set_len(STORE_CHUNK_BYTES_MAX + 1).unwrap();
    assert!(matches!(store.get("chunks/ab/ab").await, Err(Error::Damaged { .. })));
}
