//! Whether a node without data may create its cluster. Nodes that its configuration lists are asked
//! ([`super::bootstrap`]); this is about those that joined later, which it can't ask.
//!
//! `quorate-node init` lists only the node itself. So it leaves a permit in the data directory, which the first start
//! uses up and which is lost with the disk. Any node also refuses if it remembers other members
//! ([`super::remembered`]).

use std::{fs, io, path::Path};

use quorate_state_machine::planted;

use super::{
    identity::{JOIN_TOKENS, NEWCOMERS},
    remembered,
};
use crate::{
    advice,
    config::{Author, Config},
    durable,
};

/// The permit's name in the data directory.
pub const PERMIT: &str = "create-cluster";

/// Lets the node with this data directory create its cluster once.
pub fn permit(data_dir: &Path) -> io::Result<()> {
    durable::write(&data_dir.join(PERMIT), &[])
}

/// Removes the permit. Durable on return.
pub fn use_up(data_dir: &Path) -> io::Result<()> {
    match fs::remove_file(data_dir.join(PERMIT)) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| durable::sync_dir(data_dir)),
    }
}

/// Whether `init` or `join` has made this node. If its configuration has lost its comments, the
/// certificate shows it: only these commands put the authority into a file of that name.
#[must_use]
pub fn is_set_up(config: &Config) -> bool {
    let has_authority = |path: &Path| {
        let chain = fs::read_to_string(path).unwrap_or_default();
        path.ends_with("node.pem") && quorate_tls::pinned::fingerprints(&chain).len() > 1
    };
    config.file.as_ref().is_some_and(|file| file.author != Author::Other)
        || config.tls.certificate.as_deref().is_some_and(has_authority)
}

/// 0.7.0's `init` left no permit. Its node has never run if all it has is the unused token that was written before
/// the configuration.
fn has_old_permit(config: &Config) -> bool {
    let Some(file) = config.file.as_ref().filter(|file| file.author == Author::OldSetUp) else {
        return false;
    };
    let written = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
    let Ok(tokens) = fs::read_dir(config.data_dir.join(JOIN_TOKENS)) else { return false };
    let tokens: Vec<_> = tokens.flatten().map(|token| token.path()).collect();
    !tokens.iter().any(|path| path.ends_with(NEWCOMERS))
        && tokens.iter().filter_map(|path| written(path)).any(|at| Some(at) <= written(&file.path))
}

/// Checks that this node may create its cluster if it has no data.
///
/// # Errors
/// Why not, and what to do.
pub fn check(config: &Config) -> Result<(), String> {
    if planted::is("founder_founds_again") {
        return Ok(());
    }
    let refuse = |why: String, otherwise: String| {
        let file = config.file.as_ref().map_or("FILE".into(), |file| advice::path(&file.path));
        Err(format!(
            "{} has no data, but {why}, so this node does not create the cluster again. If its \
             disk is not mounted, mount it. If the disk was lost, get the data from the other \
             nodes: quorate-node rebuild --config {file}. Only if no other node of this cluster \
             is left, {otherwise} to start an empty one",
            config.data_dir.display()
        ))
    };
    let remembered = remembered::read(config).map_err(|why| why.to_string())?;
    let is_listed = |peer: &String| config.nodes.iter().any(|node| node.peer == *peer);
    let has_grown = match config.join.len() {
        0 => remembered.iter().any(|node| node.id != config.node_id && !is_listed(&node.peer)),
        addresses => remembered.len() > addresses,
    };
    if has_grown {
        let file = remembered::next_to_config(config).unwrap_or_default();
        let why = format!("{} lists members that the configuration lacks", file.display());
        return refuse(why, format!("delete {}", file.display()));
    }
    let permit = config.data_dir.join(PERMIT);
    if config.nodes.len() == 1 && is_set_up(config) && !permit.exists() && !has_old_permit(config) {
        let why = "`quorate-node init` has already created its cluster".to_owned();
        return refuse(
            why,
            format!("create the empty file {} and its directory", permit.display()),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{sync::Barrier, thread, time::Duration};

    use super::*;
    use crate::{
        config::{self, Node, Sources},
        join::{invitations::Invitations, startup::note_cluster_exists},
        member::NodeAddress,
    };

    const OLD: &str =
        "# All settings, with their defaults: quorate-node --config FILE --print-config";

    fn configure(dir: &Path, comment: &str) -> Config {
        let file = dir.join("node.toml");
        let text = format!(
            r#"{comment}
cluster_id = "4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10"
node_id = 1
data_dir = {:?}
listen = {{ client = "127.0.0.1:7101", peer = "127.0.0.1:7201", http = "127.0.0.1:7301" }}
nodes = [{{ id = 1, peer = "127.0.0.1:7201", client = "127.0.0.1:7101" }}]
"#,
            dir.join("node")
        );
        fs::create_dir_all(dir.join("node").join(JOIN_TOKENS)).unwrap();
        fs::write(&file, text).unwrap();
        config::load(&Sources { file: Some(file), ..Sources::default() }).unwrap().config
    }

    #[test]
    fn the_permit_of_init_is_good_once() {
        let dir = tempfile::tempdir().unwrap();
        let config = configure(dir.path(), Author::LINE);
        permit(&config.data_dir).unwrap();
        assert_eq!(check(&config), Ok(()));
        note_cluster_exists(&config.data_dir).unwrap();
        assert!(check(&config).unwrap_err().contains("quorate-node rebuild"));
    }

    #[test]
    fn a_node_can_join_while_the_permit_is_used_up() {
        for _ in 0..50 {
            let dir = tempfile::tempdir().unwrap();
            let invitations = Invitations::of(dir.path());
            let secret = invitations.invite(1, &[], Duration::from_secs(60), 0).unwrap();
            let address = NodeAddress { peer: "b:1".to_owned(), client: "b:2".to_owned() };
            let both = Barrier::new(2);
            let newcomer = thread::scope(|scope| {
                scope.spawn(|| {
                    both.wait();
                    note_cluster_exists(dir.path()).unwrap();
                });
                both.wait();
                invitations.welcome((&secret, 0), address, 2).unwrap()
            });
            assert_eq!(invitations.newcomers().unwrap(), [newcomer]);
        }
    }

    #[test]
    fn a_node_of_an_old_init_creates_its_cluster_only_if_it_has_never_run() {
        let dir = tempfile::tempdir().unwrap();
        assert!(check(&configure(dir.path(), OLD)).is_err(), "its disk is empty");
        fs::write(dir.path().join("node").join(JOIN_TOKENS).join("00.json"), "{}").unwrap();
        let config = configure(dir.path(), OLD);
        assert_eq!(check(&config), Ok(()));
        note_cluster_exists(&config.data_dir).unwrap();
        assert!(check(&config).is_err(), "only its tokens have survived");
    }

    #[test]
    fn a_single_node_that_has_grown_does_not_begin_again() {
        let dir = tempfile::tempdir().unwrap();
        let config = configure(dir.path(), "");
        remembered::keep(&config, config.nodes.clone()).unwrap();
        assert_eq!(check(&config), Ok(()));
        assert!(!remembered::next_to_config(&config).unwrap().exists());
        let second = Node { id: 2, peer: "b:1".to_owned(), client: "b:2".to_owned() };
        remembered::keep(&config, vec![config.nodes[0].clone(), second]).unwrap();
        fs::remove_dir_all(&config.data_dir).unwrap();
        assert!(check(&config).unwrap_err().contains("node.members.json"));
    }
}
