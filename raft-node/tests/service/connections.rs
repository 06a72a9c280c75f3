//! Connections that clients open and never use.

use quorate_proto::v1::Level;
use tokio::net::TcpStream;

use super::{all, append, cluster::Cluster, create, read};

/// Files that a node may have open. The test opens more connections than that.
const FILES: u32 = 400;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forgotten_connections_harm_no_other_client() {
    let cluster = Cluster::start_with_files(1, FILES).await;
    create(&mut cluster.logs(0), "a").await;
    for (n, port) in cluster.ports(0).into_iter().enumerate() {
        let mut forgotten = Vec::new();
        for _ in 0..FILES + 50 {
            forgotten.push(TcpStream::connect(("127.0.0.1", port)).await.expect("a connection"));
        }
        // New callers are served at every port, and the node can open its own files.
        let logs = &mut cluster.logs(0);
        append(logs, "a", &["x"]).await;
        let (values, _) = read(logs, all("a", Level::Linearizable)).await.unwrap();
        assert_eq!(values.len(), n + 1);
        assert_eq!(cluster.get(0, "/livez").await.0, 200);
        let open = cluster.open_files(0);
        assert!(open < FILES as usize, "{open} files are open");
        let closed = "closed connections that sent no request";
        cluster.wait_for(0, "logs it", |_| cluster.log(0).matches(closed).count() > n).await;
        assert_eq!(cluster.log(0).matches(closed).count(), n + 1, "a line for each port");
    }
    assert!(cluster.is_running(0));
}
