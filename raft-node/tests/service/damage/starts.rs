//! A node starts under its own id after damage that hides none of its votes.

use super::*;

fn first_segment(scene: &Scene, n: usize) -> PathBuf {
    files(&scene.cluster.data_dir(n).join("log"), "seg").into_iter().min().expect("a segment")
}

pub(super) fn flip(path: &Path, at: u64) {
    let file = File::options().read(true).write(true).open(path).expect("a file");
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).expect("a read");
    file.write_all_at(&[byte[0] ^ 1], at).expect("a write");
}

async fn all_start_and_repair_their_logs(mut scene: Scene) {
    (0..3).for_each(|n| scene.cluster.run(n));
    for n in 0..3 {
        scene.repaired(n, "the Raft log").await;
    }
    scene.append(1).await;
    (0..3).for_each(|n| scene.cluster.kill(n));
    (0..3).for_each(|n| scene.cluster.run(n));
    for n in 0..3 {
        scene.serves(n).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_nodes_correct_a_byte_in_each_kind_of_header() {
    let mut scene = Scene::filled(BLOB, NO_SCRUB).await;
    // The segment's salt, the first batch's length, and the term in its first frame.
    for (n, at) in [36, 4096 + 20, 4096 + 38].into_iter().enumerate() {
        scene.cluster.kill(n);
        flip(&first_segment(&scene, n), at);
    }
    all_start_and_repair_their_logs(scene).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_nodes_start_without_the_blocks_that_had_their_votes() {
    let mut scene = Scene::filled(BLOB, NO_SCRUB).await;
    for n in 0..3 {
        let dir = scene.cluster.data_dir(n).join("log");
        scene.cluster.wait_for(n, "has a spare", |_| files(&dir, "spare").len() >= 2).await;
        scene.cluster.stop(n).await;
        let file = File::options().write(true).open(first_segment(&scene, n)).expect("a segment");
        file.write_all_at(&[0; 5 * 4096], 4096).expect("a write");
    }
    all_start_and_repair_their_logs(scene).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_files_without_a_checksum_do_not_prevent_a_start() {
    let mut scene = Scene::filled(BLOB, NO_SCRUB).await;
    for (n, file, at) in [(0, "snapshots/1.meta", 0), (1, "CURRENT", 6), (2, "state-1/CURRENT", 10)]
    {
        scene.cluster.stop(n).await;
        flip(&scene.cluster.data_dir(n).join("groups/0").join(file), at);
        scene.cluster.run(n);
        scene.serves(n).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_copies_let_a_node_start_but_not_its_old_backup() {
    let mut scene = Scene::start(BLOB, NO_SCRUB).await;
    scene.append(1).await;
    scene.cluster.stop(0).await;
    let backup = scene.cluster.copy(0);
    for n in [0, backup] {
        flip(&scene.cluster.data_dir(n).join("start.json"), 0);
        flip(&scene.cluster.data_dir(n).join("peers.json"), 0);
    }
    scene.cluster.run(0);
    scene.serves(0).await;
    scene.cluster.stop(0).await;
    scene.cluster.run(backup);
    let (code, last) = scene.cluster.ended(backup).await;
    assert!(code == Some(78) && last.contains("an old one that was put back"), "{code:?} {last}");
}
