//! Every description of a log has its attributes.

use quorate_client::{
    AppendOptions, Attributes, Client, Consistency, ErrorKind, Level, LogOptions, Retention,
    attributes_of, table::TableOptions,
};
use quorate_proto::v1 as wire;

use super::cluster::{Cluster, detail};

fn attributes(value: &str) -> Attributes {
    [("k".to_owned(), value.to_owned())].into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn they_are_created_changed_and_listed_within_their_limits() {
    let cluster = Cluster::start(1, "").await;
    let client =
        Client::builder().endpoints([cluster.url(cluster.leader().await)]).build().unwrap();
    let (first, second, fresh) = (attributes("1"), attributes("2"), Consistency::linearizable());
    let retention = Retention { max_records: Some(9), ..Retention::default() };
    let options = LogOptions { retention: Some(retention), ..LogOptions::default() };
    let log = client.create_log_with_attributes("a", &options, &first).await.unwrap().log;
    assert_eq!((attributes_of(&log), Retention::of(&log)), ((first.clone(), 1), Some(retention)));
    let table = client.create_table_with_attributes("t", &TableOptions::default(), &first).await;
    assert_eq!(attributes_of(&table.unwrap().log), (first.clone(), 1));

    let set = async |new, version| client.set_attributes("a", new, None, Some(version)).await;
    let changed = set(&second, 1).await.unwrap();
    assert_eq!(set(&first, 1).await.unwrap_err().kind(), ErrorKind::Conflict);
    // After an append, the node has the log's row in memory.
    client.append_once("a", ["x"], &AppendOptions::default()).await.unwrap();
    for log in [
        changed,
        client.describe_log("a", &fresh).await.unwrap().0,
        client.list_logs("a", 0, None, &fresh).await.unwrap().logs.remove(0),
        client.create_log("a", true).await.unwrap().log,
        client.set_read_level("a", Level::Eventual, None).await.unwrap(),
        client.preview_retention("a", &retention).await.unwrap().log,
    ] {
        assert_eq!(attributes_of(&log), (second.clone(), 2));
    }

    let too_large = attributes(&"x".repeat(8192));
    let refused = set(&too_large, 2).await.unwrap_err();
    assert!(refused.message().contains("attribute_bytes = 8192"), "{refused}");
    let entries = vec![wire::Attribute { name: "k".to_owned(), value: String::new() }; 2];
    let twice = Some(wire::Attributes { entries, version: 0 });
    let twice = wire::SetAttributesRequest {
        name: "a".to_owned(),
        attributes: twice,
        ..Default::default()
    };
    let refused = cluster.logs(0).set_attributes(twice).await.unwrap_err();
    assert_eq!(detail(&refused).kind(), wire::ErrorKind::Invalid);
    let none = Attributes::new();
    assert_eq!(attributes_of(&set(&none, 2).await.unwrap()), (Attributes::new(), 3));

    let largest = attributes(&"x".repeat(8191));
    let names: Vec<_> = (100..250).map(|n| format!("large/{n}")).collect();
    let create = |name| client.create_log_with_attributes(name, &options, &largest);
    futures::future::try_join_all(names.iter().map(|name| create(name))).await.unwrap();
    let one = client.list_logs("large/", 0, None, &fresh).await.unwrap();
    let two = client.list_logs("large/", 0, one.next_page.as_deref(), &fresh).await.unwrap();
    assert_eq!((one.logs.len(), two.next_page), (128, None));
    let listed = one.logs.into_iter().chain(two.logs);
    assert!(listed.filter(|log| attributes_of(log).0 == largest).map(|log| log.name).eq(names));
}
