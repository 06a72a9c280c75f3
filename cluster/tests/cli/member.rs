//! `quorate member`: the nodes of a cluster change while it is written to.

use std::{
    io::Write as _,
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

use quorate_client::{Admin, Error, Members};

use crate::{
    advice::{command_in, quoted_command},
    cluster::{self, Cluster, text},
    sites::block_on,
};

/// The ids of the voters and of the learners.
fn members(cluster: &Cluster) -> (Vec<u64>, Vec<u64>) {
    let document = cluster.json(&["member", "list"]);
    let rows = document["members"].as_array().expect("a list");
    let with = |voter: bool| {
        let rows = rows.iter().filter(move |row| row["voter"] == voter);
        rows.map(|row| row["node"].as_u64().expect("a number")).collect()
    };
    (with(true), with(false))
}

/// The arguments with the addresses of `node`.
pub fn place(cluster: &Cluster, node: usize) -> [String; 4] {
    let (peer, client) = (cluster.peer_address(node), cluster.address(node));
    ["--peer".to_owned(), peer, "--client".to_owned(), client]
}

pub fn with_place<'a>(words: &[&'a str], place: &'a [String]) -> Vec<&'a str> {
    words.iter().copied().chain(place.iter().map(String::as_str)).collect()
}

#[test]
fn nodes_come_and_go_while_records_are_appended() {
    let mut cluster = Cluster::start();
    cluster.ok(&["log", "create", "l"]);
    cluster.quorate_with(&["append", "l"], "before\n".repeat(1000).as_bytes());
    cluster.prepare_node(4);
    cluster.prepare_node(5);

    // A node that does not run is refused at once, and so is one with a wrong address.
    let (at4, at5) = (place(&cluster, 4), place(&cluster, 5));
    let add4 = ["member", "add", "4"];
    let message = cluster.fails(&with_place(&add4, &at4), 1);
    assert!(
        message.contains("no node answers at") && message.contains("Start that node first"),
        "{message}"
    );
    cluster.start_node(4);
    cluster.start_node(5);
    cluster.wait("node 5 is found at the address of node 4", |c| {
        let message = c.fails(&with_place(&add4, &at5), 1);
        message.contains("but this is node 5")
    });
    let wrong = ["--peer", &at4[1], "--client", &at5[3]];
    cluster.wait("the client address is that of node 5", |c| {
        let message = c.fails(&[&add4[..], &wrong[..]].concat(), 1);
        message.contains("node 5 serves clients at")
    });
    assert_eq!(members(&cluster), (vec![1, 2, 3], vec![]), "no member was added");

    let writer = Writer::start(&cluster, 4);
    cluster.ok(&with_place(&["member", "add", "4"], &at4));
    assert_eq!(members(&cluster), (vec![1, 2, 3, 4], vec![]));

    // Removes the leader; another node takes over first.
    let old = cluster.leader_of_all() as usize;
    cluster.ok(&["member", "remove", &old.to_string()]);
    assert!(!members(&cluster).0.contains(&(old as u64)));
    // Its id can't be used again, whether it runs or not.
    let (old_id, at_old) = (old.to_string(), place(&cluster, old));
    let come_back = with_place(&["member", "add", &old_id], &at_old);
    let message = cluster.fails(&come_back, 1);
    assert!(message.contains("was a member and was removed"), "{message}");
    cluster.kill_node(old);
    assert_eq!(cluster.fails(&come_back, 1), message);

    // A lost node is replaced. Before that, neither of the other two can be removed.
    let dead = members(&cluster).0.into_iter().find(|n| *n != cluster.leader_of_all()).unwrap();
    cluster.kill_node(dead as usize);
    let other =
        members(&cluster).0.into_iter().find(|n| ![dead, cluster.leader_of_all()].contains(n));
    let other = other.unwrap().to_string();
    cluster.wait("the lost node is noticed", |c| {
        let output = c.quorate(&["member", "remove", &other, "--timeout", "3s"]);
        let message = text(&output.stderr);
        assert!(!output.status.success(), "only one of two voters would run");
        message.contains("are needed. Not up to date or silent:")
    });
    let dead = dead.to_string();
    let hint = cluster.fails(&["member", "replace", &dead], 1);
    let replace = command_in(&hint, "quorate member replace", " OLD NEW --peer");
    cluster.paste_ok(&format!("{replace} {dead} 5 {}", at5.join(" ")));
    let (voters, learners) = members(&cluster);
    assert!(voters.contains(&5) && voters.len() == 3 && learners.is_empty(), "{voters:?}");

    // The new nodes are a majority: the cluster works without the last old one.
    cluster.ok(&["member", "lead", "5"]);
    assert_eq!(cluster.leader_of_all(), 5);
    let last = voters.into_iter().find(|n| ![4, 5].contains(n)).unwrap();
    let written = writer.stop();
    cluster.kill_node(last as usize);
    let all = cluster.ok(&["read", "l", "--from", "1000"]);
    let expected: String = (0..written).map(|n| format!("{n}\n")).collect();
    assert!(all == expected, "{} records, {written} acknowledged", all.lines().count());
    cluster.start_node(last as usize);
    cluster.wait("all three are compared", |c| {
        let report = c.json(&["verify", "--deep"]);
        assert_eq!(report["differences"], serde_json::json!([]), "{report}");
        report["groups"][0]["nodes"].as_array().is_some_and(|nodes| nodes.len() == 3)
    });
}

#[test]
fn a_cluster_of_one_is_healthy_and_grows() {
    // The cluster starts only if `quorate status` reports no problem.
    let mut cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "l"]);
    let all = "alone\n".repeat(100);
    cluster.quorate_with(&["append", "l"], all.as_bytes());
    for node in 2..=3 {
        cluster.prepare_node(node);
        cluster.start_node(node);
        let (id, at) = (node.to_string(), place(&cluster, node));
        cluster.wait("it can be added", |c| {
            c.quorate(&with_place(&["member", "add", &id], &at)).status.success()
        });
    }
    assert_eq!(members(&cluster), (vec![1, 2, 3], vec![]));
    cluster.kill_node(1);
    assert_eq!(cluster.ok(&["read", "l"]), all);
}

#[test]
fn a_node_with_an_empty_disk_gets_the_place_of_the_lost_one() {
    let mut cluster = Cluster::configured(3, "[membership]\nreplace_after_s = 0\n");
    cluster.quorate_with(&["append", "l", "--create"], b"kept\n");
    let replace = ["member", "replace", "3"];
    let message = cluster.fails(&replace, 1);
    assert!(message.contains("a node of the cluster runs at"), "{message}");
    cluster.kill_node(3);
    let message = cluster.fails(&replace, 1);
    assert!(message.contains("no new node waits at"), "{message}");
    assert_eq!(members(&cluster), (vec![1, 2, 3], vec![]));
    cluster.empty_node(3);
    cluster.start_node(3);
    cluster.wait("the new node is there", |c| c.quorate(&replace).status.success());
    assert_eq!(members(&cluster), (vec![1, 2, 4], vec![]));

    // The successor of a node with a name logs the command.
    cluster.kill_node(3);
    std::fs::remove_dir_all(cluster.path("empty3")).unwrap();
    cluster.start_node(3);
    let log = || std::fs::read_to_string(cluster.path("node3.log")).unwrap();
    cluster.wait("the hint", |_| log().contains("member replace 4"));
    let log = log();
    let replace = quoted_command(command_in(&log, "node 4 has the name", "\n"));
    let usual = Cluster::another(1);
    cluster.wait(replace, |_| usual.paste(replace).status.success());
    assert_eq!(members(&cluster), (vec![1, 2, 5], vec![]));
    assert_eq!(cluster.ok(&["read", "l"]), "kept\n");
}

#[test]
fn several_nodes_are_removed_together_or_not_at_all() {
    let cluster = Cluster::start();
    assert!(cluster.fails(&["member", "remove", "1", "9"], 1).contains("no node 9"));
    assert!(cluster.fails(&["member", "remove", "1", "2", "3"], 1).contains("no other voter"));
    assert_eq!(members(&cluster), (vec![1, 2, 3], vec![]));
    let said = cluster.ok(&["member", "remove", "1", "2", "--timeout", "60s"]);
    assert_eq!(said, "nodes 1, 2 were removed from group 0\n");
    assert_eq!(members(&cluster), (vec![3], vec![]));
}

#[test]
fn a_node_leaves_the_highest_group_first() {
    let mut cluster = Cluster::configured(3, "groups = 2\n");
    cluster.prepare_node(4);
    cluster.start_node(4);
    let at4 = place(&cluster, 4);
    let replace = with_place(&["member", "replace", "3", "4", "--timeout", "60s"], &at4);
    cluster.wait("the new node runs", |c| c.quorate(&replace).status.success());
    cluster.ok(&["member", "remove", "2", "--timeout", "60s"]);

    let log = |node| std::fs::read_to_string(cluster.path(&format!("node{node}.log"))).unwrap();
    let logs: String = (1..=4).map(log).collect();
    assert!(logs.contains("the members' goals were changed"), "{logs}");
    for removal in ["remove={3}", "remove={2}"] {
        let mut changes: Vec<&str> = logs.lines().filter(|line| line.contains(removal)).collect();
        // Each line begins with its time.
        changes.sort_unstable();
        assert!(changes.first().expect(&logs).contains("group=1"), "{changes:#?}");
        assert!(changes.last().expect(&logs).contains("group=0"), "{changes:#?}");
    }
}

/// Earlier releases changed one group after the other, so their data can be in these states.
#[test]
fn repeating_the_command_finishes_a_change_that_has_reached_only_group_0() {
    let mut cluster = Cluster::configured(3, "groups = 2\n");
    cluster.prepare_node(4);
    cluster.start_node(4);
    let (peer, address) = (cluster.peer_address(4), cluster.address(4));
    in_group_0(&cluster, async |admin| admin.add_learner(0, 4, &peer, &address).await);
    cluster.ok(&with_place(&["member", "add", "4", "--timeout", "60s"], &place(&cluster, 4)));
    assert_eq!(members(&cluster), ([1, 2, 3, 4].repeat(2), vec![]));

    in_group_0(&cluster, async |admin| admin.change_members(0, &[], &[3], None).await);
    cluster.ok(&["member", "remove", "3", "--timeout", "60s"]);
    assert_eq!(members(&cluster), ([1, 2, 4].repeat(2), vec![]));
}

/// Makes node 1 the leader of group 0, and repeats a change there until it succeeds.
fn in_group_0(cluster: &Cluster, change: impl AsyncFn(&Admin) -> Result<Members, Error>) {
    cluster.wait("the change in group 0", |cluster| {
        let leads = cluster.quorate(&["member", "lead", "1", "--group", "0"]).status.success();
        leads
            && block_on(async {
                let client = cluster.client();
                let node = client.node_at(&cluster.address(1)).expect("an address");
                change(&client.admin(&node)).await.is_ok()
            })
    });
}

#[test]
fn the_only_node_is_replaced_although_the_command_does_not_wait() {
    let mut cluster = Cluster::configured(1, "groups = 2\n");
    cluster.quorate_with(&["append", "l", "--create"], b"kept\n");
    cluster.prepare_node(2);
    cluster.start_node(2);
    let at = place(&cluster, 2);
    let replace = with_place(&["member", "replace", "1", "2", "--catch-up-timeout", "1ms"], &at);
    cluster.wait("the change is recorded", |c| {
        let output = c.quorate(&replace);
        output.status.success() || text(&output.stderr).contains("the change is recorded")
    });
    cluster.wait("only node 2 is in both groups", |c| members(c) == (vec![2, 2], vec![]));
    assert_eq!(cluster.ok(&["read", "l"]), "kept\n");
}

#[test]
fn a_read_replica_gets_no_vote() {
    let mut cluster = Cluster::of(1);
    cluster.prepare_node(2);
    cluster.start_node(2);
    let at = place(&cluster, 2);
    cluster.wait("it can be added", |c| {
        let output = c.quorate(&with_place(&["member", "add", "2", "--read-replica"], &at));
        assert_ne!(output.status.code(), Some(2), "{}", text(&output.stderr));
        output.status.success()
    });
    assert_eq!(members(&cluster), (vec![1], vec![2]));
}

#[test]
fn one_node_is_drained_at_a_time() {
    let cluster = Cluster::start();
    cluster.ok(&["member", "lead", "1"]);
    assert!(cluster.ok(&["node", "drain", "1", "--for", "10m"]).contains("it can be stopped"));
    assert_ne!(cluster.leader_of_all(), 1);
    let message = cluster.fails(&["node", "drain", "2"], 1);
    assert!(message.contains("node 1 is drained"), "{message}");
    let message = cluster.fails(&["member", "lead", "1"], 1);
    assert!(message.contains("node 1 is drained"), "{message}");
    assert_eq!(cluster.ok(&["node", "drain", "1", "--end"]), "node 1 is back in service\n");
    assert_eq!(cluster.json(&["node", "drain", "2"])["drained"], true);
    cluster.ok(&["node", "drain", "3", "--force"]);
    assert_eq!(cluster.leader_of_all(), 1);
    assert!(cluster.fails(&["node", "drain", "7"], 1).contains("no node with the id 7"));
}

#[test]
fn invalid_changes_are_refused() {
    let cluster = Cluster::start();
    let free = place(&cluster, 4);
    let taken = place(&cluster, 2);
    for (words, why) in [
        (with_place(&["member", "add", "2"], &free), "node 2 is a member already, at"),
        (with_place(&["member", "add", "4"], &taken), "is a member at"),
        (
            vec!["member", "add", "4", "--peer", "here", "--client", "h:1"],
            "is not of the form HOST:PORT",
        ),
        (vec!["member", "lead", "7"], "node 7 is not a voter"),
    ] {
        let message = cluster.fails(&words, 1);
        assert!(message.contains(why), "{words:?}: {message}");
    }
    cluster.fails(&with_place(&["member", "replace", "3", "3"], &free), 2);
    assert_eq!(members(&cluster), (vec![1, 2, 3], vec![]));
    for words in
        [&["member", "remove", "99"][..], &with_place(&["member", "replace", "99", "4"], &free)]
    {
        let message = cluster.fails(words, 1);
        assert!(
            message.contains("the cluster has no node 99") && message.contains("1, 2, 3"),
            "{message}"
        );
    }
    let table = cluster.ok(&["member", "list"]);
    assert_eq!(table.lines().filter(|line| line.contains("leader")).count(), 1, "{table}");
}

/// Appends numbered lines, each once, while the nodes change.
struct Writer {
    stop: Arc<AtomicBool>,
    thread: Option<thread::JoinHandle<usize>>,
}

impl Writer {
    fn start(cluster: &Cluster, nodes: usize) -> Self {
        let endpoints: Vec<String> = (1..=nodes).map(|n| cluster.address(n)).collect();
        let (endpoints, stop) = (endpoints.join(","), Arc::new(AtomicBool::new(false)));
        let told = stop.clone();
        let thread = thread::spawn(move || {
            let mut written = 0;
            while !told.load(Ordering::Relaxed) {
                let lines: String = (written..written + 50).map(|n| format!("{n}\n")).collect();
                let mut child = cluster::program(&endpoints, &["append", "l"])
                    .stdin(Stdio::piped())
                    .spawn()
                    .expect("quorate runs");
                child.stdin.take().expect("a pipe").write_all(lines.as_bytes()).expect("it reads");
                let output = child.wait_with_output().expect("it ends");
                assert!(output.status.success(), "{output:?}");
                written += 50;
            }
            written
        });
        Self { stop, thread: Some(thread) }
    }

    /// Returns how many lines were acknowledged.
    fn stop(mut self) -> usize {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().expect("it runs").join().expect("the writer")
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        // If a test fails, the thread must end too; it does so after one append.
        self.stop.store(true, Ordering::Relaxed);
    }
}

#[test]
fn with_placement_nodes_hand_their_replicas_on() {
    let mut cluster = Cluster::start();
    cluster.ok(&["log", "create", "l"]);
    cluster.quorate_with(&["append", "l"], b"kept\n");
    let refuses = |cluster: &Cluster, words: &str, why: &str| {
        let said = cluster.fails(&words.split(' ').collect::<Vec<_>>(), 1);
        assert!(said.contains(why), "{words}: {said}");
    };
    refuses(&cluster, "placement pause", "no placement");
    refuses(&cluster, "placement enable --replicas 5", "need 5 nodes");
    // The warning comes before the attempt.
    refuses(&cluster, "placement enable --replicas 5", "warning: no node has a zone");
    cluster.ok(&["placement", "enable", "--wait", "1m"]);
    let plan = cluster.json(&["group", "split", "--until", "2", "--dry-run"]);
    assert!(plan["splits"][0]["group"] == 1 && plan["groups"] == 2, "{plan}");
    refuses(&cluster, "group split 0", "the next is group 1");
    refuses(&cluster, "member remove 1", "Add a node first");

    for (node, words) in
        [(4, &["member", "add", "4"][..]), (5, &["member", "add", "5", "--read-replica"])]
    {
        cluster.prepare_node(node);
        cluster.start_node(node);
        let at = place(&cluster, node);
        cluster.wait("it can be added", |c| c.quorate(&with_place(words, &at)).status.success());
    }
    cluster.ok(&["placement", "--wait", "1m"]);
    refuses(&cluster, "group move 1 --from 1 --to 2", "already");
    refuses(&cluster, "group move 2 --from 1 --to 4", "no group 2");
    let moved = cluster.quorate(&["group", "move", "1", "--from", "2", "--to", "4"]);
    assert_eq!(text(&moved.stdout), "group 1 is on nodes 1, 3, 4\n", "{moved:?}");
    assert!(text(&moved.stderr).contains("balancing may move the replica again"), "{moved:?}");
    cluster.wait("a new leader, with a note on balancing", |cluster| {
        let led = cluster.quorate(&["member", "lead", "3", "--group", "1"]);
        text(&led.stderr).contains("balancing may move the leaders again")
    });
    cluster.ok(&["member", "remove", "1"]);
    cluster.ok(&["group", "split", "1"]);
    let now = cluster.json(&["placement", "--wait", "1m"]);
    for group in 0..3 {
        assert_eq!(now["groups"][group]["voters"], serde_json::json!([2, 3, 4]), "{now}");
    }
    assert_eq!(now["nodes"][3]["groups"], serde_json::json!([1, 2]), "{now}");
    assert_eq!(cluster.ok(&["read", "l"]), "kept\n");

    cluster.kill_node(5);
    refuses(&cluster, "group split 1 --dry-run", "node 5 is down");
}

#[test]
fn the_list_follows_a_new_client_address_while_the_old_one_answers() {
    let mut cluster = Cluster::start();
    let renamed = cluster.address(2).replace("127.0.0.1", "localhost");
    assert_ne!(renamed, cluster.address(2));
    cluster.restart_advertising(2, &renamed);
    cluster.wait("the new address", |cluster| {
        text(&cluster.quorate(&["member", "list"]).stdout).contains(&renamed)
    });
}
