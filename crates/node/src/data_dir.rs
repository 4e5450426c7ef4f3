//! The data directory: its lock, and the record of which cluster the node belongs to.
//!
//! ```text
//! DIR/lock          held while a process runs; names its pid
//! DIR/identity.key  the node's Ed25519 key
//! DIR/cluster       which cluster, which node, how it came to be (replaced atomically)
//! DIR/reserve       space kept free for the record, so that it can be written on a full disk
//! DIR/used          somebody has used the service's node; see [`crate::standing`]
//! DIR/node-ports    where the nodes listen, which is closed to guests
//! DIR/journal/      write-ahead log and checkpoints; `STORE` in it identifies this data; see [`crate::journals`]
//! DIR/journal-N/    the same after the N-th recovery from a lost majority; older ones are kept until somebody deletes them
//! DIR/vms, images   virtual machines and the built-in image
//! DIR/vm-images     imported images
//! DIR/volumes       volumes and their snapshots
//! ```

use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use auth::AccessMode;
use base::{ClusterId, ClusterVersion, Incarnation, NodeId, RecoveryId, VersionRange};
use minicbor::{Decode, Encode};
use parking_lot::Mutex;
use runtime::{RestartPolicy, Supervisor, TaskContext, TaskResult, TaskSpec};
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use wire::JoinAccepted;

use crate::error::NodeError;
use crate::in_place::OpenedDir;
use crate::limits::{DATA_DIR_RESERVE_BYTES, LATE_WRITE_WAIT};
use crate::log_ends::LogEndRecorder;

/// Between attempts to write the record.
const RECORD_RETRY: Duration = Duration::from_secs(1);

/// What a node remembers of its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub(crate) struct ClusterRecord {
    #[n(0)]
    pub cluster: ClusterId,
    #[n(1)]
    pub node: NodeId,
    /// The last start of this node.
    #[n(2)]
    pub incarnation: Incarnation,
    /// The node's own state is durable in the journal: an empty journal means that it was lost.
    #[n(3)]
    pub formed: bool,
    /// How it was admitted; `None` for the node that formed the cluster.
    #[n(4)]
    pub joined: Option<JoinAccepted>,
    /// Seeds this node's choices.
    #[n(5)]
    pub seed: u64,
    /// The highest cluster version at which the node worked: an older muster cannot read what is here.
    #[n(6)]
    #[cbor(default)]
    pub cluster_version: ClusterVersion,
    /// The last time that the cluster was recovered on this node, if ever.
    #[n(7)]
    pub recovery: Option<Recovery>,
    /// A later start of this node ran elsewhere: the data here is an older copy.
    #[n(8)]
    pub outdone: Option<Incarnation>,
    /// An index of `__meta` at which logins were required.
    #[n(9)]
    pub enforced_at: Option<u64>,
    /// For each engine, the segment and the LSN that its log had reached; see [`crate::log_ends`].
    #[n(10)]
    pub log_ends: Option<Vec<(u64, u64)>>,
}

/// The cluster was recovered from a lost majority, with this node as the survivor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Recovery {
    /// Of the cluster, since then.
    #[n(0)]
    pub incarnation: Incarnation,
    /// So many times on this node: names the directory of its journal.
    #[n(1)]
    pub count: u64,
    /// Which recovery it was.
    #[n(2)]
    pub id: Option<RecoveryId>,
}

impl ClusterRecord {
    /// Of the cluster, as far as the files say.
    pub fn cluster_incarnation(&self) -> Incarnation {
        self.last_recovery().0
    }

    /// Which recovery that incarnation came of, if there was one, and the files say which.
    pub fn recovery_id(&self) -> Option<RecoveryId> {
        self.last_recovery().1
    }

    fn last_recovery(&self) -> (Incarnation, Option<RecoveryId>) {
        let joined = self.joined.as_ref().map(|accepted| (accepted.cluster_incarnation, accepted.recovery));
        joined.max(self.recovery.map(|recovery| (recovery.incarnation, recovery.id))).unwrap_or_default()
    }

    /// It grows with each start and each recovery.
    pub fn generation(&self) -> (u64, u64) {
        (self.cluster_incarnation().0, self.incarnation.0)
    }

    /// How often the cluster was recovered on this node.
    pub fn recoveries(&self) -> u64 {
        self.recovery.map_or(0, |recovery| recovery.count)
    }
}

/// Updates the record while the node runs.
pub(crate) struct ClusterRecordWriter {
    data: Arc<DataDir>,
    /// Held while it is written, so that what is written last is the whole of it.
    record: Arc<Mutex<ClusterRecord>>,
    formed: bool,
    version: ClusterVersion,
    /// As in the record when the node started.
    enforced_at: Option<u64>,
    mode: AccessMode,
}

impl ClusterRecordWriter {
    pub fn new(data: Arc<DataDir>, record: ClusterRecord) -> ClusterRecordWriter {
        ClusterRecordWriter {
            data,
            formed: record.formed,
            version: record.cluster_version,
            enforced_at: record.enforced_at,
            mode: AccessMode::Off,
            record: Arc::new(Mutex::new(record)),
        }
    }

    pub fn log_end_recorder(&self, journals: crate::journals::Journals) -> LogEndRecorder {
        LogEndRecorder { data: self.data.clone(), record: self.record.clone(), journals }
    }

    /// Carries out [`engine::Effect::Formed`]; durable on return.
    pub fn formed(&mut self) -> Result<(), NodeError> {
        if std::mem::replace(&mut self.formed, true) {
            return Ok(());
        }
        save(&self.data, &self.record, |record| record.formed = true)
    }

    /// Carries out [`engine::Effect::Outdone`]. The node ends in any case.
    pub fn outdone(&mut self, by: Incarnation) {
        if let Err(error) = save(&self.data, &self.record, |record| record.outdone = Some(by)) {
            tracing::warn!(%error, "cannot note in the data directory that it is an older copy");
        }
    }

    /// The mode for the listeners, given that of the state at `applied`. After a crash, a node may not know that its last
    /// entries were committed until it hears from a leader. That must not open its listeners again.
    pub fn access_mode(&mut self, mode: AccessMode, applied: u64) -> AccessMode {
        if self.enforced_at.is_some_and(|index| applied < index) {
            return AccessMode::Enforced;
        }
        if std::mem::replace(&mut self.mode, mode) != mode && mode == AccessMode::Enforced {
            let (data, record) = (self.data.clone(), self.record.clone());
            tokio::task::spawn_blocking(move || {
                if let Err(error) = save(&data, &record, |record| record.enforced_at = Some(applied)) {
                    tracing::warn!(%error, "cannot note in the data directory that logins are required");
                }
            });
        }
        mode
    }

    /// The cluster is at `active`. The journal knows it too; the record says it before the journal is touched. It is
    /// written beside the core, whose heartbeats must not wait for a disk, and tried again until it is: durable when the
    /// task that does it in `tree` has ended.
    pub fn at_version(&mut self, active: ClusterVersion, tree: &Supervisor) {
        if active <= self.version {
            return;
        }
        self.version = active;
        // It ends with the writer: the directory is not held for it.
        let (data, record) = (Arc::downgrade(&self.data), self.record.clone());
        let task = move |context: TaskContext| {
            let written = write_version(data.clone(), record.clone(), active);
            async move { context.cancel.run_until_cancelled(written).await.unwrap_or(Ok(())) }
        };
        let spec = TaskSpec::new(format!("record/version/{active}")).policy(RestartPolicy::OnFailure);
        if let Err(error) = tree.start(spec, task) {
            // The next start of the node writes it.
            tracing::warn!(%error, version = %active, "cannot write the cluster version into the data directory");
        }
    }
}

/// Writes into the record that the cluster is at `active`, and tries again until that is done.
async fn write_version(data: Weak<DataDir>, record: Arc<Mutex<ClusterRecord>>, active: ClusterVersion) -> TaskResult {
    let mut told = false;
    while let Some(data) = data.upgrade() {
        let record = record.clone();
        let change = move |record: &mut ClusterRecord| record.cluster_version = record.cluster_version.max(active);
        match tokio::task::spawn_blocking(move || save(&data, &record, change)).await? {
            Ok(()) => {
                tracing::info!(version = %active, "the cluster is at this cluster version");
                return Ok(());
            }
            Err(error) if !told => {
                tracing::warn!(%error, version = %active, "cannot write the cluster version into the data directory; trying again");
                told = true;
            }
            Err(_) => {}
        }
        tokio::time::sleep(RECORD_RETRY).await;
    }
    Ok(())
}

fn save(
    data: &DataDir,
    record: &Mutex<ClusterRecord>,
    change: impl FnOnce(&mut ClusterRecord),
) -> Result<(), NodeError> {
    let mut record = record.lock();
    change(&mut record);
    data.save(&record)
}

/// Locks a directory for this process, by a file in it that names the process.
///
/// # Errors
/// [`NodeError::InUse`] if another process holds it.
pub fn lock_dir(dir: &Path, name: &str) -> Result<File, NodeError> {
    let path = dir.join(name);
    let open = OpenOptions::new().create(true).truncate(false).read(true).write(true).open(&path);
    let lock = open.map_err(NodeError::file("open", &path))?;
    if let Err(error) = flock(&lock, FlockOperation::NonBlockingLockExclusive) {
        let mut pid = String::new();
        let _ = (&lock).take(32).read_to_string(&mut pid);
        return Err(not_locked(dir, &path, error, pid.trim()));
    }
    let write = |mut lock: &File| {
        lock.set_len(0)?;
        lock.rewind()?;
        writeln!(lock, "{}", std::process::id())
    };
    // A full disk must not keep a node from starting: the lock holds without its text.
    if let Err(error) = write(&lock) {
        tracing::warn!(%error, path = %path.display(), "cannot write this process's id into the lock file");
    }
    Ok(lock)
}

/// Only EWOULDBLOCK says that another process holds the lock; network file systems, for example, may know no locks.
fn not_locked(dir: &Path, lock: &Path, error: Errno, pid: &str) -> NodeError {
    if error != Errno::WOULDBLOCK {
        return NodeError::Lock { path: lock.to_path_buf(), source: error.into() };
    }
    let pid = if pid.is_empty() { "(its id is not known)" } else { pid };
    NodeError::InUse { path: dir.to_path_buf(), pid: pid.to_owned() }
}

/// The directory, locked for this process.
#[derive(Debug)]
pub(crate) struct DataDir {
    path: PathBuf,
    journal: PathBuf,
    lock: File,
    opened: OpenedDir,
}

impl DataDir {
    /// Makes the directory if need be, locks it, and waits for the last writes of the process that had it before.
    pub fn open(path: &Path) -> Result<DataDir, NodeError> {
        std::fs::create_dir_all(path).map_err(NodeError::file("make the directory", path))?;
        let path = path.canonicalize().map_err(NodeError::file("open", path))?;
        let lock = lock_dir(&path, "lock")?;
        let opened = OpenedDir::open(&path).map_err(NodeError::file("open", &path))?;
        let mut data = DataDir { journal: path.join("journal"), path, lock, opened };
        data.fill_reserve();
        // Some file systems have no owners to change, and then none stands in the way either.
        let _ = data.hand_to_owner(&data.path.join("lock")).and(data.hand_to_owner(&data.reserve_path()));
        // A record that is damaged is told of by whoever needs it.
        if let Ok(Some(record)) = data.load() {
            data.journal = data.journal_after(record.recoveries());
        }
        crate::disk::wait_for_late_writes(&data.journal, Duration::from_millis(LATE_WRITE_WAIT.0))?;
        Ok(data)
    }

    /// Gives a file or a tree in it to the directory's owner, if root has made it: the service could not open it otherwise.
    pub fn hand_to_owner(&self, path: &Path) -> Result<(), NodeError> {
        let owner = self.path.metadata().map_err(NodeError::file("look at", &self.path))?;
        let Ok(found) = path.symlink_metadata() else { return Ok(()) };
        if found.uid() != 0 || owner.uid() == 0 || !rustix::process::geteuid().is_root() {
            return Ok(());
        }
        if found.is_dir() {
            for entry in path.read_dir().map_err(NodeError::file("read", path))? {
                self.hand_to_owner(&entry.map_err(NodeError::file("read", path))?.path())?;
            }
        }
        std::os::unix::fs::lchown(path, Some(owner.uid()), Some(owner.gid()))
            .map_err(NodeError::file("change the owner of", path))
    }

    /// Keeps a little space for the record, so that a node can start on a full disk.
    fn fill_reserve(&self) {
        let Ok(mut file) = OpenOptions::new().append(true).create(true).open(self.reserve_path()) else { return };
        let held = file.metadata().map_or(0, |it| it.len() as usize);
        // A full disk leaves it short, and the next start continues.
        let _ = file.write_all(&vec![0; DATA_DIR_RESERVE_BYTES.saturating_sub(held)]);
    }

    fn reserve_path(&self) -> PathBuf {
        self.path.join("reserve")
    }

    /// Names this directory, on this machine, until it is booted again. No copy has the same name, and as long as the lock
    /// is held nobody else works under it.
    pub fn home(&self) -> Result<u64, NodeError> {
        let file = self.lock.metadata().map_err(NodeError::file("look at the lock in", &self.path))?;
        // On another machine, or after another boot, devices and files may have the same numbers.
        let boot = match std::fs::read("/proc/sys/kernel/random/boot_id") {
            Ok(boot) => boot,
            // Then each process has a name of its own: a restart waits until the connections of the one before have ended.
            Err(_) => crate::random::bytes::<16>()?.to_vec(),
        };
        let parts: Vec<u64> = [file.dev(), file.ino()].into_iter().chain(boot.into_iter().map(u64::from)).collect();
        Ok(base::hash64(&parts))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Where the journal is.
    pub fn journal(&self) -> &Path {
        &self.journal
    }

    /// Where it is after so many recoveries.
    pub fn journal_after(&self, recoveries: u64) -> PathBuf {
        self.path.join(if recoveries == 0 { "journal".to_owned() } else { format!("journal-{recoveries}") })
    }

    /// The name of the data in the journal's directory, which is made if need be; durable on return.
    pub fn store(&self) -> Result<u64, NodeError> {
        self.store_in(&self.journal)
    }

    /// The same of another directory of a journal.
    pub fn store_in(&self, dir: &Path) -> Result<u64, NodeError> {
        let path = dir.join("STORE");
        if let Some(bytes) = read_if_exists(&path)? {
            let damaged = || NodeError::State { path, dir: self.path.clone(), reason: "not a number".into() };
            return u64::from_str_radix(String::from_utf8_lossy(&bytes).trim(), 16).map_err(|_| damaged());
        }
        // 0 stands for none.
        let store = u64::from_le_bytes(crate::random::bytes()?).max(1);
        let write = || {
            std::fs::create_dir_all(dir)?;
            replace_file(dir, "STORE", format!("{store:016x}\n").as_bytes())?;
            File::open(&self.path)?.sync_all()
        };
        write().map_err(NodeError::file("write", &path))?;
        Ok(store)
    }

    pub fn identity(&self) -> PathBuf {
        self.path.join("identity.key")
    }

    /// What a node has made here that is there.
    pub fn left_behind(&self) -> Option<PathBuf> {
        [self.identity(), self.journal.join("STORE")].into_iter().find(|path| path.exists())
    }

    pub fn record_path(&self) -> PathBuf {
        self.path.join("cluster")
    }

    /// The record, if the node has one.
    pub fn load(&self) -> Result<Option<ClusterRecord>, NodeError> {
        load_record(&self.path)
    }

    /// Refuses data that a newer muster has written, before anything is read or changed.
    pub fn check_version(&self, record: &ClusterRecord, versions: VersionRange) -> Result<(), NodeError> {
        let version = record.cluster_version;
        if version <= versions.max {
            return Ok(());
        }
        let (path, written) = (self.path.clone(), format!("at cluster version {version}"));
        Err(NodeError::Newer { path, written, reads: format!("cluster versions {versions}") })
    }

    /// Replaces the record; durable on return.
    pub fn save(&self, record: &ClusterRecord) -> Result<(), NodeError> {
        match self.write_record(record) {
            Err(error) if error.kind() == std::io::ErrorKind::StorageFull => {
                let _ = std::fs::remove_file(self.reserve_path());
                let saved = self.save_without_reserve(record);
                self.fill_reserve();
                saved
            }
            written => written.map_err(NodeError::file("write", &self.record_path())),
        }
    }

    /// Like [`DataDir::save`], but fails on a full disk, where the next start needs the reserve.
    pub fn save_without_reserve(&self, record: &ClusterRecord) -> Result<(), NodeError> {
        self.write_record(record).map_err(NodeError::file("write", &self.record_path()))
    }

    fn write_record(&self, record: &ClusterRecord) -> std::io::Result<()> {
        let mut bytes = wire::encode(record).to_vec();
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
        self.opened.ensure_in_place()?;
        replace_file(&self.path, "cluster", &bytes)
    }
}

/// Reads the record of a directory, which need not be locked.
pub(crate) fn load_record(dir: &Path) -> Result<Option<ClusterRecord>, NodeError> {
    let path = dir.join("cluster");
    let Some(bytes) = read_if_exists(&path)? else { return Ok(None) };
    let damaged = |reason: String| NodeError::State { path: path.clone(), dir: dir.to_owned(), reason };
    let (body, crc) = bytes.split_last_chunk::<4>().ok_or_else(|| damaged("too short".into()))?;
    if crc32c::crc32c(body) != u32::from_le_bytes(*crc) {
        return Err(damaged("checksum".into()));
    }
    wire::decode(body).map(Some).map_err(|error| match error {
        wire::WireError::UnknownFormat(format) => {
            NodeError::Newer { path: path.clone(), written: format!("in format {format}"), reads: "format 1".into() }
        }
        error => damaged(error.to_string()),
    })
}

/// Reads a small file.
pub(crate) fn read_if_exists(path: &Path) -> Result<Option<Vec<u8>>, NodeError> {
    match textfiles::files::read_small(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(NodeError::file("read", path)),
    }
}

/// Replaces a file atomically; durable on return.
pub(crate) fn replace_file(dir: &Path, name: &str, bytes: &[u8]) -> std::io::Result<()> {
    let temporary = dir.join(format!("{name}.tmp"));
    let mut file = File::create(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    std::fs::rename(&temporary, dir.join(name))?;
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::Fixtures;

    #[test]
    fn a_short_reserve_is_extended_without_giving_up_its_space() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("reserve");
        std::fs::write(&path, [1; 64 << 10]).expect("writes");
        for _ in 0..2 {
            drop(DataDir::open(dir.path()).expect("opens"));
            let reserve = std::fs::read(&path).expect("there");
            assert_eq!((reserve.len(), reserve[0]), (DATA_DIR_RESERVE_BYTES, 1));
        }
    }

    #[test]
    fn the_encoding_of_the_record() {
        let mut fixtures = Fixtures::of(env!("CARGO_MANIFEST_DIR"), "cluster");
        fixtures.value(ClusterVersion::V1, "founder", &record());
        let joined = JoinAccepted {
            cluster: ClusterId([1; 16]),
            cluster_incarnation: Incarnation(1),
            node: NodeId(2),
            meta_replica: base::ReplicaId(4),
            members: vec![wire::Member::default()],
            meta_replicas: vec![base::ReplicaId(4)],
            recovery: None,
        };
        let id = Some(RecoveryId([9; 16]));
        let later = JoinAccepted { recovery: id, ..joined.clone() };
        fixtures.value(ClusterVersion::V1, "joined", &ClusterRecord { joined: Some(joined), ..record() });
        fixtures.value(ClusterVersion::V1, "outdone", &ClusterRecord { outdone: Some(Incarnation(9)), ..record() });
        fixtures.value(ClusterVersion::V1, "joined_recovered", &ClusterRecord { joined: Some(later), ..record() });
        let recovery = Recovery { incarnation: Incarnation(2), count: 1, id: None };
        let survivor = |recovery| ClusterRecord { recovery: Some(recovery), ..record() };
        fixtures.value(ClusterVersion::V1, "survivor", &survivor(recovery));
        fixtures.value(ClusterVersion::V1, "survivor_named", &survivor(Recovery { id, ..recovery }));
        fixtures.finish();
    }

    #[test]
    fn a_record_says_of_which_recovery_its_node_is() {
        let id = |n: u8| Some(RecoveryId([n; 16]));
        let said = |record: &ClusterRecord| (record.cluster_incarnation().0, record.recovery_id());
        assert_eq!(said(&record()), (0, None));
        let accepted = JoinAccepted {
            cluster: ClusterId([1; 16]),
            cluster_incarnation: Incarnation(1),
            node: NodeId(2),
            meta_replica: base::ReplicaId(4),
            members: Vec::new(),
            meta_replicas: Vec::new(),
            recovery: id(7),
        };
        let joined = ClusterRecord { joined: Some(accepted), ..record() };
        assert_eq!(said(&joined), (1, id(7)));
        let recovery = Some(Recovery { incarnation: Incarnation(2), count: 1, id: id(3) });
        assert_eq!(said(&ClusterRecord { recovery, ..joined }), (2, id(3)));
    }

    fn record() -> ClusterRecord {
        ClusterRecord {
            cluster: ClusterId([1; 16]),
            node: NodeId(2),
            incarnation: Incarnation(3),
            formed: true,
            joined: None,
            seed: 4,
            cluster_version: ClusterVersion(1),
            recovery: None,
            outdone: None,
            enforced_at: None,
            log_ends: None,
        }
    }

    /// Longer than anything here takes.
    const PATIENCE: Duration = Duration::from_secs(60);

    /// Waits until nothing of the record is left to be written.
    async fn written(tree: &Supervisor) {
        while !tree.list().is_empty() {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn what_a_newer_muster_wrote_is_refused_and_left_as_it_is() {
        let dir = tempfile::tempdir().expect("a directory");
        let data = Arc::new(DataDir::open(dir.path()).expect("opens"));
        let tree = Supervisor::new(tokio::runtime::Handle::current());
        let mut writer = ClusterRecordWriter::new(data.clone(), record());
        writer.at_version(ClusterVersion(3), &tree);
        tokio::time::timeout(PATIENCE, written(&tree)).await.expect("in time");
        let kept = data.load().expect("readable").expect("there");
        let can = |max: u16| VersionRange { min: ClusterVersion(1), max: ClusterVersion(max) };
        assert!(data.check_version(&kept, can(3)).is_ok());
        let error = data.check_version(&kept, can(2)).expect_err("too new").to_string();
        assert!(error.contains("at cluster version 3") && error.contains("reads cluster versions 1 to 2"), "{error}");

        let mut body = wire::encode(&kept).to_vec();
        body[0] = 9;
        body.extend_from_slice(&crc32c::crc32c(&body).to_le_bytes());
        std::fs::write(dir.path().join("cluster"), body).expect("writes");
        let error = data.load().expect_err("another format").to_string();
        assert!(error.contains("in format 9") && error.contains("upgrade muster"), "{error}");
    }

    #[tokio::test]
    async fn the_record_names_the_cluster_version_as_soon_as_it_can_be_written() {
        let dir = tempfile::tempdir().expect("a directory");
        let data = Arc::new(DataDir::open(dir.path()).expect("opens"));
        let path = dir.path().join("cluster");
        // In its place is something that is not replaced.
        std::fs::create_dir(&path).expect("made");
        let tree = Supervisor::new(tokio::runtime::Handle::current());
        let mut writer = ClusterRecordWriter::new(data.clone(), record());
        writer.at_version(ClusterVersion(3), &tree);
        let waited = tokio::time::timeout(RECORD_RETRY / 2, written(&tree)).await;
        assert!(waited.is_err(), "it cannot be written, and yet it ended");
        assert_eq!(tree.list()[0].name, "record/version/3");
        std::fs::remove_dir(&path).expect("removed");
        tokio::time::timeout(PATIENCE, written(&tree)).await.expect("in time");
        assert_eq!(data.load().expect("readable").map(|kept| kept.cluster_version), Some(ClusterVersion(3)));
    }

    #[test]
    fn the_record_is_kept_and_damage_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let data = DataDir::open(dir.path()).expect("opens");
        assert_eq!(data.load().expect("readable"), None);
        data.save(&record()).expect("writes");
        assert_eq!(data.load().expect("readable"), Some(record()));
        let path = dir.path().join("cluster");
        let bytes = std::fs::read(&path).expect("there");
        for at in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 1;
            std::fs::write(&path, bad).expect("writes");
            assert!(matches!(data.load(), Err(NodeError::State { .. })), "byte {at}");
        }
    }

    #[test]
    fn the_data_keeps_its_name_until_it_is_gone() {
        let dir = tempfile::tempdir().expect("a directory");
        let data = DataDir::open(dir.path()).expect("opens");
        let store = data.store().expect("made");
        assert_eq!(data.store().expect("read"), store);
        std::fs::remove_dir_all(data.journal()).expect("wiped");
        let other = data.store().expect("made anew");
        assert!(store != other && store != 0 && other != 0, "{store} and {other}");
        std::fs::write(data.journal().join("STORE"), "what?").expect("writes");
        assert!(matches!(data.store(), Err(NodeError::State { .. })));
    }

    #[test]
    fn a_directory_has_a_name_of_its_own_that_outlives_its_processes_and_no_copy_has() {
        let dir = tempfile::tempdir().expect("a directory");
        let (here, there) = (dir.path().join("here"), dir.path().join("there"));
        let home = |path: &Path| DataDir::open(path).expect("opens").home().expect("has a name");
        let name = home(&here);
        assert_eq!(home(&here), name);
        std::fs::create_dir(&there).expect("made");
        std::fs::copy(here.join("lock"), there.join("lock")).expect("copied");
        assert_ne!(home(&there), name);
        // Moved as a whole, it is the same.
        let moved = dir.path().join("moved");
        std::fs::rename(&here, &moved).expect("moved");
        assert_eq!(home(&moved), name);
    }

    #[test]
    fn a_second_start_is_refused_and_names_the_first() {
        let dir = tempfile::tempdir().expect("a directory");
        let first = DataDir::open(dir.path()).expect("opens");
        let error = DataDir::open(dir.path()).expect_err("locked").to_string();
        assert!(error.contains(&std::process::id().to_string()), "{error}");
        drop(first);
        DataDir::open(dir.path()).expect("free again");
    }

    #[test]
    fn only_a_held_lock_means_in_use() {
        let says = |error| not_locked(Path::new("/data"), Path::new("/data/lock"), error, "7").to_string();
        assert!(says(Errno::WOULDBLOCK).starts_with("/data is in use by the muster process 7: "));
        for error in [Errno::NOLCK, Errno::OPNOTSUPP, Errno::IO, Errno::NOSYS] {
            assert!(says(error).starts_with("cannot lock /data/lock: "), "{error:?}");
        }
    }
}
