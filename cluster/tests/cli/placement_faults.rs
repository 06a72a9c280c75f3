//! Placement when nodes leave, stay down, or can't take a replica.

use std::{
    fs,
    time::{Duration, Instant},
};

use serde_json::{Value, json};

use crate::{
    advice::command_in,
    cluster::{Cluster, Guard, text},
    member::{place, with_place},
    placement_status::noise,
};

/// How full the test machine's disk is must not matter.
const ANY_DISK: &str = "[placement]\nmax_disk_percent = 100\n";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Repeats a command until it succeeds: on a busy machine, an election may get in its way.
#[track_caller]
fn insist(cluster: &Cluster, line: &str) {
    cluster.wait(line, |c| c.quorate(&words(line)).status.success());
}

fn enable(cluster: Cluster) -> Cluster {
    assert!(cluster.quorate_with(&words("append l --create"), b"kept\n").status.success());
    insist(&cluster, "placement enable --wait 60s");
    cluster
}

fn placed(nodes: usize, replace_after_s: u32) -> Cluster {
    let settings = format!("{ANY_DISK}[membership]\nreplace_after_s = {replace_after_s}\n");
    enable(Cluster::configured(nodes, &settings))
}

fn placement(cluster: &Cluster) -> Value {
    cluster.json(&words("placement --timeout 60s"))
}

/// The voters of group 1.
fn voters(cluster: &Cluster) -> Vec<usize> {
    serde_json::from_value(placement(cluster)["groups"][1]["voters"].take()).unwrap()
}

/// The nodes without group 1.
fn idle(cluster: &Cluster, nodes: usize) -> Vec<usize> {
    let voters = voters(cluster);
    (1..=nodes).filter(|node| !voters.contains(node)).collect()
}

fn silent_ms(cluster: &Cluster, node: usize) -> u64 {
    placement(cluster)["nodes"][node - 1]["silent_ms"].as_u64().unwrap_or(0)
}

#[track_caller]
fn wait_for_text(cluster: &Cluster, line: &str, wanted: &str) {
    cluster.wait(wanted, |c| text(&c.quorate(&words(line)).stdout).contains(wanted));
}

#[test]
fn a_leaving_node_keeps_its_replica_unless_it_was_down_when_it_was_removed() {
    let mut cluster = placed(3, 600);
    // A node that is down may be removed without a successor, but this one returns in time.
    cluster.ok(&words("placement pause"));
    cluster.kill_node(3);
    cluster.wait("node 3 is down", |c| silent_ms(c, 3) > 2000);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    cluster.wait("node 3 is marked", |c| {
        use quorate_client::placement::{Change, NodeDuty, SetDuty};
        let leader = c.address(c.leader_of_all() as usize);
        runtime.block_on(async {
            let client =
                quorate_client::Client::builder().endpoints([leader.clone()]).build().unwrap();
            let leave = Change::Duty(SetDuty { node_id: 3, duty: NodeDuty::Leave.into() });
            client.admin(&client.node_at(&leader).unwrap()).change_placement(leave).await.is_ok()
        })
    });
    cluster.start_node(3);
    wait_for_text(&cluster, "placement", "up, leaving");
    cluster.ok(&words("placement resume"));

    cluster.kill_node(3);
    cluster.wait("node 3 is down again", |c| {
        assert_eq!(voters(c), [1, 2, 3]);
        silent_ms(c, 3) > 3000
    });
    wait_for_text(&cluster, "status", "Placement is blocked: group 1: no other node can take");
    insist(&cluster, "member remove 3 --catch-up-timeout 50s");
    assert_eq!(voters(&cluster), [1, 2]);
}

#[test]
fn empty_nodes_do_not_replace_the_majority_of_a_group() {
    let mut cluster = placed(5, 2);
    cluster.ok(&words("placement pause"));
    let lost = voters(&cluster)[..2].to_vec();
    let config = cluster.path(&format!("node{}.toml", lost[0]));
    let with_data = fs::read(&config).unwrap();
    lost.iter().for_each(|node| cluster.kill_node(*node));
    for node in &lost {
        cluster.empty_node(*node);
        cluster.start_node(*node);
    }
    cluster.wait("the refusal", |c| {
        assert_eq!(placement(c)["nodes"][4]["node"], 5, "no node was replaced");
        let log = fs::read_to_string(c.path(&format!("node{}.log", lost[0]))).unwrap();
        log.contains("may be needed")
    });

    cluster.kill_node(lost[0]);
    fs::write(&config, with_data).unwrap();
    cluster.start_node(lost[0]);
    insist(&cluster, "placement resume");
    cluster.wait("the repair", |c| {
        let voters = voters(c);
        voters.len() == 3 && !voters.contains(&lost[1])
    });
    assert_eq!(cluster.ok(&words("read l")), "kept\n");
}

#[test]
fn a_stuck_move_gives_way_to_a_repair() {
    let mut cluster = placed(5, 5);
    let before = voters(&cluster);
    let idle = idle(&cluster, 5);
    insist(&cluster, &format!("node drain {}", idle[0]));
    let line = format!("group move 1 --from {} --to {} --catch-up-timeout 1s", before[0], idle[0]);
    assert!(cluster.fails(&words(&line), 1).contains("not finished"));
    cluster.kill_node(before[2]);
    cluster.wait("the repair", |c| voters(c).contains(&idle[1]));
}

#[test]
fn a_refused_copy_is_shown_and_goes_to_another_node() {
    let cluster = placed(5, 600);
    let idle = idle(&cluster, 5);
    // The first replica that is moved to this node can't create the directory for its snapshot.
    let replica = cluster.path(&format!("node{}/groups/1-1", idle[0]));
    insist(&cluster, &format!("node drain {}", idle[0]));
    let from = voters(&cluster)[0];
    let line = format!("group move 1 --from {from} --to {} --catch-up-timeout 1s", idle[0]);
    cluster.fails(&words(&line), 1);
    cluster.wait("the empty replica", |_| replica.join("CURRENT").exists());
    fs::write(replica.join("incoming"), "").unwrap();
    insist(&cluster, &format!("node drain {} --end", idle[0]));

    let _removal =
        Guard(cluster.command(&words(&format!("member remove {from}"))).spawn().unwrap());
    wait_for_text(&cluster, "placement", &format!("the copy failed: node {} answered", idle[0]));
    cluster.wait("another move", |c| !voters(c).contains(&from));
    assert_eq!(cluster.ok(&words("read l")), "kept\n");
}

#[test]
fn nodes_leave_together_and_the_zone_that_gets_the_majority_is_named() {
    let zones = ["a", "a", "b", "c", "c"];
    let edit =
        |node: usize, text: String| format!("zone = {:?}\n{text}\n{ANY_DISK}", zones[node - 1]);
    let cluster = enable(Cluster::edited(5, edit));
    assert_eq!(placement(&cluster)["critical_zones"], json!({}));
    assert!(cluster.fails(&words("member remove 3 4 5"), 1).contains("nothing was changed"));

    let warning = "The loss of zone a would stop groups 0, 1.";
    cluster.ok(&words("placement pause"));
    let said = cluster.fails(&words("member remove 4 5"), 3);
    assert!(said.contains("nodes 4, 5 were marked") && said.contains("loss of zone a"), "{said}");
    let resume = command_in(&said, "quorate placement resume", " completes");
    cluster.wait(resume, |c| c.paste(&format!("{resume} --wait 60s")).status.success());
    assert_eq!(voters(&cluster), [1, 2, 3]);
    assert_eq!(cluster.ok(&words("read l --timeout 60s")), "kept\n");
    wait_for_text(&cluster, "placement", warning);
    wait_for_text(&cluster, "status", warning);
}

#[test]
fn five_nodes_settle_without_one_that_is_lost() {
    let mut cluster = placed(5, 3);
    let lost = voters(&cluster)[0];
    cluster.kill_node(lost);
    cluster.wait("the repair", |c| !voters(c).contains(&lost));
    cluster.ok(&words("placement --wait 60s"));
    cluster.start_node(lost);
    cluster.wait("five votes", |c| placement(c)["groups"][0]["voters"] == json!([1, 2, 3, 4, 5]));
}

#[test]
fn a_silence_and_a_wait_outlast_the_leader_of_group_0() {
    let mut cluster = placed(3, 600);
    cluster.kill_node(3);
    cluster.wait("node 3 is down", |c| silent_ms(c, 3) > 5000);
    let leader = cluster.leader_of_all() as usize;
    cluster.kill_node(leader);
    let said = cluster.fails(&words("placement --wait 4s --timeout 3s"), 1);
    assert!(said.contains("not finished after"), "{said}");
    cluster.start_node(leader);
    assert!(silent_ms(&cluster, 3) > 9000);
}

#[test]
fn the_move_of_a_busy_group_exceeds_its_rate_to_catch_up() {
    let edit = |_, text: String| {
        let text = text.replace("[log]\n", "[log]\nretain_mb = 4\n");
        format!("{text}\n{ANY_DISK}move_mb_per_s = 1\n")
    };
    let cluster = enable(Cluster::edited(4, edit));
    let noise = noise().repeat(2);
    let append = || assert!(cluster.quorate_with(&words("append l"), &noise).status.success());
    append();
    append();
    let to = idle(&cluster, 4)[0];
    let line = format!("group move 1 --from {} --to {to}", voters(&cluster)[0]);
    let _moving = Guard(cluster.command(&words(&line)).spawn().unwrap());
    cluster.wait("the copy", |c| placement(c)["moves"][0]["copied_bytes"].as_u64() > Some(0));
    // An election restarts the copy, so the appends continue.
    let mut next_append = Instant::now();
    cluster.wait("the end of the move", |c| {
        if Instant::now() >= next_append {
            append();
            next_append = Instant::now() + Duration::from_secs(12);
        }
        voters(c).contains(&to)
    });
    let log = fs::read_to_string(cluster.path(&format!("node{to}.log"))).unwrap();
    assert!(log.contains("a move exceeds placement.move_mb_per_s"), "{log}");
}

#[test]
fn placement_is_not_enabled_before_a_learner_has_caught_up() {
    let mut cluster = Cluster::configured(3, ANY_DISK);
    cluster.prepare_node(4);
    cluster.start_node(4);
    let at = place(&cluster, 4);
    insist(&cluster, &with_place(&words("member add 4 --read-replica"), &at).join(" "));
    cluster.kill_node(4);
    let said = cluster.fails(&words("placement enable"), 1);
    assert!(said.contains("node 4 is still joining or catching up"), "{said}");
    cluster.start_node(4);
    insist(&cluster, "placement enable");
    assert_eq!(placement(&cluster)["nodes"][3]["duty"], "read-replica");
}

/// Starts node 4, and kills the command that adds it as soon as its entry is committed. Then all
/// nodes crash, and start again.
fn interrupt_with_node_4(cluster: &mut Cluster, line: &str) {
    cluster.prepare_node(4);
    cluster.start_node(4);
    let at = place(cluster, 4);
    let start = || Guard(cluster.command(&with_place(&words(line), &at)).spawn().unwrap());
    let mut command = start();
    cluster.wait("the change is recorded", |c| {
        // It is refused until the new node listens.
        if command.0.try_wait().unwrap().is_some_and(|status| !status.success()) {
            command = start();
        }
        let log = |node| fs::read_to_string(c.path(&format!("node{node}.log"))).unwrap();
        (1..=3).any(|node| log(node).contains("the members' goals were changed"))
    });
    drop(command);
    (1..=4).for_each(|node| cluster.kill_node(node));
    (1..=4).for_each(|node| cluster.start_node(node));
    insist(cluster, "placement --wait 60s");
}

#[test]
fn a_replacement_outlasts_its_command_and_a_crash_of_all_nodes() {
    let mut cluster = placed(3, 600);
    interrupt_with_node_4(&mut cluster, "member replace 3 4");
    assert_eq!(voters(&cluster), [1, 2, 4]);
    cluster.wait("node 3 has left", |c| placement(c)["nodes"][2]["node"] == 4);
    assert_eq!(cluster.ok(&words("read l --timeout 60s")), "kept\n");
    cluster.ok(&with_place(&words("member replace 3 4 --timeout 60s"), &place(&cluster, 4)));
}

#[test]
fn a_new_read_replica_outlasts_its_command_and_a_crash_of_all_nodes() {
    let mut cluster = placed(3, 600);
    interrupt_with_node_4(&mut cluster, "member add 4 --read-replica");
    assert_eq!(placement(&cluster)["nodes"][3]["duty"], "read-replica");
    cluster.wait("its replica", |c| placement(c)["nodes"][3]["groups"] == json!([1]));
    assert_eq!(voters(&cluster), [1, 2, 3]);
}

#[test]
fn a_refused_change_marks_no_node_and_a_removal_can_be_taken_back() {
    let cluster = placed(4, 600);
    let is_any_leaving = || cluster.ok(&words("placement --timeout 60s")).contains("leaving");
    let said = cluster.fails(&with_place(&words("member replace 3 5"), &place(&cluster, 5)), 1);
    assert!(said.contains("no node answers"), "{said}");
    assert!(cluster.fails(&words("member remove 3 4"), 1).contains("Add a node first"));
    assert!(!is_any_leaving());

    cluster.ok(&words("placement pause"));
    let node = voters(&cluster)[0];
    cluster.fails(&words(&format!("member remove {node}")), 3);
    assert!(is_any_leaving());
    cluster.ok(&with_place(&words(&format!("member add {node}")), &place(&cluster, node)));
    assert!(!is_any_leaving());
}
