//! Group 0 has no majority, and group 2 has no replica left.

use super::{append, probe, with_logs};

mod long_running {
    use super::*;

    #[test]
    fn nodes_stay_healthy_without_group_0_unless_they_restart_or_are_alone() {
        let mut cluster = with_logs();
        // This leader survives its majority, and node 2 keeps hearing from it.
        let lead = ["member", "lead", "1", "--group", "0"];
        cluster.wait("node 1 to lead group 0", |c| c.quorate(&lead).status.success());
        cluster.wait("readiness", |c| (1..=2).all(|node| probe(c, node, "/readyz") == "ready\n"));
        (3..=5).for_each(|node| cluster.kill_node(node));
        append(&cluster, "here", "during");
        cluster.wait("both health checks", |c| {
            (1..=2).all(|node| {
                probe(c, node, "/readyz").starts_with("ready\ngroup 0 has no majority")
                    && probe(c, node, "/replica?max_lag=2s")
                        .starts_with("serve\ngroup 0 has no majority")
            })
        });

        // This archive needs neither of the missing groups, so it is complete.
        let folder = cluster.path("archive").display().to_string();
        let once =
            ["archive", "run", "--to", &folder, "--logs", "here", "--once", "--timeout", "2s"];
        cluster.wait("a complete round", |c| c.quorate(&once).status.success());
        let status = cluster.ok(&["archive", "status", &folder]);
        let logs = status.lines().find_map(|line| line.strip_prefix("logs"));
        assert!(logs.is_some_and(|logs| logs.trim_start().starts_with("1,")), "{status}");

        cluster.kill_node(2);
        cluster.wait("node 1 to leave the balancer", |c| {
            probe(c, 1, "/replica?max_lag=2s").contains("group 1: ")
        });
        cluster.start_node(2);
        cluster.wait("node 2 to serve", |c| probe(c, 2, "/replica").starts_with("serve"));
        let answer = probe(&cluster, 2, "/readyz");
        assert!(answer.starts_with("group 0: "), "a rolling restart has to halt: {answer}");
    }
}
