//! How a node finds its cluster: it forms one, joins one, or returns to the one it was in.
//!
//! A node that forms a cluster writes its record before it has a key or a journal. So a key or journal without a record is never
//! left over from a failed first start: the node has lost the rest of its data, or was about to join. In neither case may it form
//! a cluster (docs/contribute/design/membership.md).

use std::path::Path;

use base::{ClusterId, Incarnation, NodeId};
use engine::Formation;
use transport::Transport;
use wire::{JoinRequest, JoinToken, Member};

use crate::config::Config;
use crate::data_dir::{ClusterRecord, DataDir};
use crate::error::NodeError;

/// Makes the record of a new cluster if the node is to form one: it has none, no token, and was never anything else. Durable
/// on return. To be called before the node has a key.
///
/// # Errors
/// What says that there is a cluster in which the node was, or to which it belongs, and what to do. Nothing was made then.
pub(crate) fn found_cluster(data: &DataDir, config: &Config) -> Result<(), NodeError> {
    if config.join.is_some() || data.load()?.is_some() {
        return Ok(());
    }
    if let Some(left) = data.left_behind() {
        return Err(lost(data.path(), &left, &config.name));
    }
    if let Some(peer) = config.peers.first() {
        let dir = data.path().display();
        let (flag, peer) = (config.named("peers"), &peer.told);
        return Err(NodeError::Config(format!(
            "{dir} belongs to no cluster yet, but {flag} {peer} names a node of one. To join that cluster, use a token (`muster \
             token create` there makes one); if this host was a member and has lost its data, first remove the old member \
             ({}). To form a new cluster, leave out {flag}",
            give_up(&config.name)
        )));
    }
    let cluster = ClusterId(crate::random::bytes()?);
    // The incarnation is 0, because the node has not started yet.
    data.save(&ClusterRecord { cluster, node: NodeId(1), seed: seed()?, ..ClusterRecord::default() })
}

/// How to remove a node that has forgotten what its cluster calls it: the name in its configuration may be another member's.
fn give_up(told: &str) -> String {
    format!(
        "`muster node remove` with the name or id that `muster node list` shows for it: its configured name is {told}, but it \
         has another one if that was taken"
    )
}

/// Why a node that has something and no record does not form a cluster.
fn lost(dir: &Path, left: &Path, name: &str) -> NodeError {
    let (dir, left) = (dir.display(), left.display());
    NodeError::Config(format!(
        "{left} exists, but {dir}/cluster, the record of the cluster that this node belongs to, is missing. A node that has lost \
         its data can neither return as the same member nor form a cluster of its own. If only that file is lost, restore it. \
         Otherwise remove the node from its cluster ({}), delete everything in {dir}, and join again with a token. If it never \
         was a member, or is to form a new cluster, delete everything in {dir}",
        give_up(name)
    ))
}

/// Finds the record of this node's cluster, or joins one; durable on return. The incarnation is a new one.
pub(crate) async fn find_place(
    data: &DataDir,
    token: Option<&JoinToken>,
    transport: &Transport,
    me: &Member,
) -> Result<ClusterRecord, NodeError> {
    let mut record = match (data.load()?, token) {
        (Some(known), token) => {
            if let Some(reason) = token.and_then(|token| misfit(data.path(), &known, token)) {
                return Err(NodeError::Config(reason));
            }
            data.check_version(&known, me.versions)?;
            if let Some(later) = known.outdone.filter(|later| known.incarnation < *later) {
                let dir = data.path().display();
                return Err(NodeError::Config(format!(
                    "{dir} is an older copy of the data of node {}: the node has run elsewhere since (start {later}; the last one \
                     here was start {}). Start it where it ran last, or remove it from the cluster and let this host join with \
                     a token and an empty data directory",
                    known.node, known.incarnation
                )));
            }
            if token.is_some() {
                tracing::info!(node = %known.node, cluster = %known.cluster, "already a member: the join token is ignored");
            }
            ClusterRecord { incarnation: Incarnation(known.incarnation.0 + 1), ..known }
        }
        (None, Some(token)) => join(token, transport, me).await?,
        // It was there when the process began (`found_cluster()`).
        (None, None) => return Err(lost(data.path(), &data.identity(), &me.name)),
    };
    crate::log_ends::align(&crate::journals::Journals::find(data.journal(), engine::Engines::ONE)?, &mut record)?;
    data.save(&record)?;
    Ok(record)
}

/// Why a node that has a place does not go on there when it is started with a token: it is for another cluster, or for what
/// became of this one without the node. A token of before the last recovery here is one that the node was started with then.
fn misfit(dir: &Path, known: &ClusterRecord, token: &JoinToken) -> Option<String> {
    let dir = dir.display();
    if token.cluster != known.cluster {
        let (here, there) = (known.cluster, token.cluster);
        return Some(format!(
            "{dir} belongs to cluster {here}, but the token is for cluster {there}: to join that one, use an empty data directory"
        ));
    }
    let incarnation = known.cluster_incarnation();
    let there = token.recovery.filter(|there| there.incarnation >= incarnation)?;
    if there.incarnation > incarnation {
        return Some(format!(
            "the cluster was recovered without it: {dir} holds a member of incarnation {incarnation}, but the token is for \
             incarnation {}. To join that one, delete everything in the directory; to go on as before, start without the token",
            there.incarnation
        ));
    }
    let here = known.recovery_id().filter(|here| *here != there.id)?;
    Some(format!(
        "two survivors were recovered apart and became two clusters with the same id: {dir} is from recovery {here}, the token \
         from recovery {}. Keep only one of the two; to keep that of the token, delete everything in the directory and join \
         again",
        there.id
    ))
}

/// How the node in a data directory relates to a token of its own cluster, if that is anything special.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    /// It has been admitted, and has not started yet.
    Admitted,
    /// The token's cluster was recovered without it.
    LeftBehind,
}

/// A data directory that cannot be read counts as nothing special.
#[must_use]
pub fn membership(dir: &Path, token: &JoinToken) -> Option<Membership> {
    let known = crate::data_dir::load_record(dir).ok().flatten().filter(|known| known.cluster == token.cluster)?;
    match misfit(dir, &known, token) {
        Some(_) => Some(Membership::LeftBehind),
        None => (known.joined.is_some() && !known.formed).then_some(Membership::Admitted),
    }
}

async fn join(token: &JoinToken, transport: &Transport, me: &Member) -> Result<ClusterRecord, NodeError> {
    let request = JoinRequest { cluster: token.cluster, token_id: token.id, secret: token.secret, member: me.clone() };
    let accepted = transport.join_patiently(&token.seeds, request).await?;
    Ok(ClusterRecord {
        cluster: accepted.cluster,
        node: accepted.node,
        incarnation: Incarnation(1),
        joined: Some(accepted),
        seed: seed()?,
        ..ClusterRecord::default()
    })
}

/// How the core is to begin.
pub(crate) fn formation(record: &ClusterRecord) -> Formation {
    match (&record.joined, record.formed) {
        (_, true) => Formation::Restart,
        (Some(accepted), false) => Formation::Join(Box::new(accepted.clone())),
        (None, false) => Formation::Bootstrap,
    }
}

fn seed() -> Result<u64, NodeError> {
    crate::random::bytes().map(u64::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use base::RecoveryId;
    use wire::TokenRecovery;

    use super::*;
    use crate::config::Peer;
    use crate::data_dir::Recovery;

    const CLUSTER: ClusterId = ClusterId([1; 16]);

    /// A member of an incarnation that came of a recovery, started with a token for such a one.
    fn check(here: (u64, Option<u8>), there: Option<(u64, u8)>, refused: Option<&str>) {
        let id = |n: u8| RecoveryId([n; 16]);
        let recovery = Recovery { incarnation: Incarnation(here.0), count: 1, id: here.1.map(id) };
        let known = ClusterRecord {
            cluster: CLUSTER,
            node: NodeId(1),
            incarnation: Incarnation(1),
            formed: true,
            joined: None,
            seed: 1,
            cluster_version: base::ClusterVersion::default(),
            recovery: (here.0 > 0).then_some(recovery),
            outdone: None,
            enforced_at: None,
            log_ends: None,
        };
        let recovery = there.map(|(incarnation, n)| TokenRecovery { incarnation: Incarnation(incarnation), id: id(n) });
        let token = JoinToken { cluster: CLUSTER, id: 1, secret: [0; 32], seeds: Vec::new(), recovery };
        let reason = misfit(Path::new("/data"), &known, &token);
        match refused {
            Some(word) => assert!(reason.as_ref().is_some_and(|reason| reason.contains(word)), "{reason:?}"),
            None => assert_eq!(reason, None),
        }
        let foreign = misfit(Path::new("/data"), &known, &JoinToken { cluster: ClusterId([2; 16]), ..token });
        assert!(foreign.is_some_and(|reason| reason.contains("/data belongs to cluster 0101")));
    }

    fn founds(data: &DataDir, config: &Config) -> Result<ClusterRecord, String> {
        found_cluster(data, config).map_err(|error| error.to_string())?;
        data.load().map_err(|error| error.to_string())?.ok_or_else(|| "no record".to_owned())
    }

    /// Two hosts were told to be called node7: the one that has the name is not to be given up for the other.
    fn names_nobody(error: &str) -> bool {
        let how =
            "`muster node remove` with the name or id that `muster node list` shows for it: its configured name is";
        error.contains(&format!("{how} node7")) && !error.contains("remove node7")
    }

    #[test]
    fn only_a_node_that_never_was_anything_else_forms_a_cluster_and_a_first_start_that_failed_may_be_repeated() {
        let dir = tempfile::tempdir().expect("a directory");
        let data = DataDir::open(dir.path()).expect("opens");
        let config = Config { name: "node7".to_owned(), ..Config::embedded(dir.path()) };
        let record = founds(&data, &config).expect("it is new");
        assert_eq!((record.node, record.incarnation, record.formed), (NodeId(1), Incarnation(0), false));
        // It was killed before it had a key, and after.
        assert_eq!(founds(&data, &config), Ok(record.clone()));
        std::fs::write(data.identity(), [7; 32]).expect("writes");
        data.store().expect("made");
        assert_eq!(founds(&data, &config), Ok(record));

        std::fs::remove_file(dir.path().join("cluster")).expect("removed");
        let refused = |left: &str| {
            let error = founds(&data, &config).expect_err("it forms a cluster of its own");
            let begins = format!("{} exists, but", data.path().join(left).display());
            assert!(error.starts_with(&begins) && names_nobody(&error), "{error}");
            assert!(!dir.path().join("cluster").exists(), "the next start would go on with it");
        };
        refused("identity.key");
        std::fs::remove_file(data.identity()).expect("removed");
        refused("journal/STORE");
        // With a token the cluster decides.
        let token = JoinToken { cluster: CLUSTER, id: 1, secret: [0; 32], seeds: Vec::new(), recovery: None };
        let joins = Config { join: Some(token), ..config.clone() };
        assert_eq!(founds(&data, &joins), Err("no record".to_owned()));
        std::fs::remove_dir_all(data.journal()).expect("wiped");
        assert_eq!(founds(&data, &joins), Err("no record".to_owned()));

        let peer = Peer { told: "10.0.0.2:7401".to_owned(), addresses: Vec::new() };
        let told = Config { peers: vec![peer], ..config.clone() };
        let error = founds(&data, &told).expect_err("it was told of others");
        assert!(error.contains("--peer 10.0.0.2:7401") && error.contains("leave out --peer"), "{error}");
        assert!(names_nobody(&error), "{error}");
        founds(&data, &config).expect("wiped as a whole, it is new");
    }

    #[test]
    fn a_member_does_not_go_on_by_itself_with_a_token_of_what_became_of_its_cluster_without_it() {
        check((0, None), None, None);
        check((1, Some(7)), None, None);
        check((1, Some(7)), Some((1, 7)), None);
        check((1, Some(7)), Some((1, 8)), Some("recovered apart"));
        check((0, None), Some((1, 7)), Some("recovered without it"));
        check((1, Some(7)), Some((2, 8)), Some("recovered without it"));
        // It came with that token, and was a survivor later; or its files do not say.
        check((2, Some(8)), Some((1, 7)), None);
        check((1, None), Some((1, 7)), None);
    }
}
