//! A cluster from `init` and `join` when disks are lost, commands are interrupted and files are wrong.

use std::fs;

use quorate_client::{ChangeAccessRequest, Consistency, ErrorKind};
use quorate_local::{Process, program};
use quorate_tls::authority::Authority;

use super::{Machines, first_node, token_in, until};

impl Machines {
    /// Runs `quorate-node` with a node's configuration until it exits. Returns the exit code and all output.
    fn run(&self, node: u16, words: &[&str]) -> (Option<i32>, String) {
        let mut command = program::command(env!("CARGO_BIN_EXE_quorate-node"));
        ended(command.args(words).arg("--config").arg(self.dir(node).join("node.toml")))
    }

    fn restart(&self, node: u16, process: &mut Process) {
        let mut command = program::command(env!("CARGO_BIN_EXE_quorate-node"));
        command.arg("--config").arg(self.dir(node).join("node.toml"));
        process.start(command).unwrap();
    }

    /// Nodes 1, 2 and 3, and a log with one record.
    async fn three(&self) -> [Process; 3] {
        let (first, token) = first_node(self).await;
        let mut nodes = vec![first];
        for node in [2, 3] {
            nodes.push(self.start(node, &["join", &token]));
            self.until_voters(&nodes, &Vec::from_iter(1..=u64::from(node))).await;
        }
        self.client().create_log("orders", true).await.unwrap();
        let all = self.client().with_acknowledgement(quorate_client::AckLevel::AllApplied);
        all.append("orders", ["first"]).await.unwrap();
        nodes.try_into().map_err(drop).unwrap()
    }

    async fn until_voters(&self, nodes: &[Process], voters: &[u64]) {
        until("the voters", &Vec::from_iter(nodes), async || {
            let client = self.client();
            client.admin(&client.endpoints()[0]).status().await.is_ok_and(|status| {
                let first = status.groups.first().filter(|group| group.voters == voters);
                first.and_then(|group| group.members.as_ref()).is_some_and(|list| !list.changing)
            })
        })
        .await;
    }
}

fn ended(command: &mut std::process::Command) -> (Option<i32>, String) {
    let output = command.output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[tokio::test]
async fn the_first_node_does_not_begin_again_and_is_rebuilt_like_any_other() {
    let machines = Machines::new();
    let mut nodes = machines.three().await;
    // A machine that has an id and does not run yet.
    let token =
        token_in(&ended(&mut machines.command(&["join-token"], &machines.dir(1))).1).unwrap();
    let (_, text) = ended(&mut machines.node(4, &["join", &token, "--no-start"]));
    assert!(text.contains("this is node 4 of"), "{text}");

    nodes[0].kill().unwrap();
    fs::remove_dir_all(machines.dir(1).join("node")).unwrap();
    let (code, text) = machines.run(1, &[]);
    assert!(code == Some(78) && text.contains("quorate-node rebuild"), "{code:?} {text}");

    let (key, certificate) = (machines.dir(1).join("ca.key"), machines.dir(1).join("node.pem"));
    let (right, old) = (fs::read(&key).unwrap(), fs::read(&certificate).unwrap());
    fs::write(&key, Authority::create(uuid::Uuid::nil(), 1).unwrap().key).unwrap();
    let (code, text) = machines.run(1, &["rebuild"]);
    assert!(code == Some(78) && text.contains("belongs to none"), "{code:?} {text}");
    fs::write(&key, right).unwrap();
    let (code, text) = machines.run(1, &["rebuild"]);
    assert!(
        code == Some(0) && text.contains("node 5 takes the place of node 1"),
        "{code:?} {text}"
    );

    // As if it had been killed between the two files.
    fs::rename(&certificate, machines.dir(1).join("node.pem.new")).unwrap();
    fs::write(&certificate, old).unwrap();
    machines.restart(1, &mut nodes[0]);
    machines.until_voters(&nodes, &[2, 3, 5]).await;
    assert_eq!(machines.client().append("orders", ["second"]).await.unwrap().first_offset, 1);
}

#[tokio::test]
async fn the_administrator_reads_at_the_last_node_after_its_restart() {
    let machines = Machines::new();
    let mut nodes = machines.three().await;
    let consume = |worker| machines.client().consume("_quorate/audit", "c").worker(worker).open();
    assert_eq!(consume("a\nb").await.map(drop).unwrap_err().kind(), ErrorKind::Invalid);
    drop(consume("shipper").await.expect("the audit log can be shipped"));
    nodes.iter_mut().for_each(|node| drop(node.kill()));
    machines.restart(1, &mut nodes[0]);
    let (client, eventual) = (machines.client(), Consistency::eventual());
    until("it lists its logs", &[&nodes[0]], async || {
        let page = client.list_logs("orders", 0, None, &eventual).await;
        page.is_ok_and(|page| page.logs.len() == 1)
    })
    .await;
    let read = client.read("orders").consistency(eventual).open().await.unwrap();
    assert_eq!(read.collect().await.unwrap().len(), 1);
    let change = ChangeAccessRequest { enforced: Some(false), ..Default::default() };
    let refused = client.admin(&client.endpoints()[0]).change_access(change).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Unavailable, "{refused}");
}

#[tokio::test]
async fn join_waits_for_the_first_node_and_a_new_volume_is_empty() {
    let machines = Machines::new();
    fs::create_dir_all(machines.dir(1).join("node/lost+found")).unwrap();
    let (code, text) = ended(&mut machines.node(1, &["init", "--no-start"]));
    assert_eq!(code, Some(0), "{text}");
    let second = machines.start(2, &["join", &token_in(&text).unwrap()]);
    until("it waits", &[&second], async || second.output().unwrap().contains("trying for")).await;
    let mut first = Process::new(machines.home.path().join("1.log"));
    machines.restart(1, &mut first);
    let mut nodes = [first, second];
    machines.until_voters(&nodes, &[1, 2]).await;

    nodes[1].kill().unwrap();
    fs::remove_dir_all(machines.dir(2)).unwrap();
    let (_, text) = ended(&mut machines.node(2, &["join", &token_in(&text).unwrap()]));
    assert!(text.contains(" member remove 2`"), "{text}");
}

#[tokio::test]
async fn a_certificate_of_another_node_is_not_taken() {
    let machines = Machines::new();
    let (first, token) = first_node(&machines).await;
    assert_eq!(ended(&mut machines.node(2, &["join", &token, "--no-start"])).0, Some(0));
    for name in ["node.pem", "node.key"] {
        fs::copy(machines.dir(2).join(name), machines.dir(1).join(name)).unwrap();
    }
    first.signal(libc::SIGHUP).unwrap();
    let client = machines.client();
    until("an alarm", &[&first], async || {
        let status = client.admin(&client.endpoints()[0]).status().await.unwrap();
        status
            .alarms
            .iter()
            .any(|alarm| alarm.name == "certificate_refused" && alarm.text.contains("/node/2"))
    })
    .await;
}
