//! Accounts in a table: a transfer changes two rows atomically, and a cache reads them from memory.
//!
//! ```text
//! cargo run --release -p quorate-client --example table
//! ```

use std::error::Error;

use quorate_client::{
    Client, Consistency, Effect, ErrorKind,
    table::{Row, Table, TableOptions},
};

/// A table of its own for this example.
const TABLE: &str = "example-accounts";

fn balance(row: &Row) -> Result<i64, Box<dyn Error>> {
    Ok(std::str::from_utf8(&row.value)?.parse()?)
}

/// Moves `amount` from Ada to Bob. If another transfer comes in between, it reads again.
async fn transfer(accounts: &Table, amount: i64) -> Result<(), Box<dyn Error>> {
    loop {
        let found = accounts.get_many(["ada", "bob"], &Consistency::linearizable()).await?;
        let [ada, bob] = &found.rows[..] else { return Err("an account is missing".into()) };
        let write = accounts
            .write()
            .if_offset("ada", ada.offset)
            .if_offset("bob", bob.offset)
            .put("ada", (balance(ada)? - amount).to_string())
            .put("bob", (balance(bob)? + amount).to_string());
        match write.commit().await {
            Ok(_) => return Ok(()),
            Err(e) if e.kind() == ErrorKind::KeyMismatch && e.effect() == Effect::None => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Three concurrent transfers, none of which is lost.
pub async fn run(client: &Client) -> Result<(), Box<dyn Error>> {
    let options = TableOptions { if_absent: true, ..TableOptions::default() };
    client.create_table(TABLE, &options).await?;
    let accounts = client.table(TABLE);
    accounts.write().put("ada", "100").put("bob", "0").commit().await?;

    futures::future::try_join_all([10, 20, 30].map(|amount| transfer(&accounts, amount))).await?;

    let cache = accounts.cached().await?;
    let recent = Consistency::bounded(std::time::Duration::from_secs(5));
    let found = cache.get("bob", &recent).await?;
    let source = if found.local { "memory" } else { "the cluster" };
    println!("from {source}, at most {:?} old: {:?}", found.age(), found.row);

    let rows = accounts.scan().open().await?.collect().await?;
    assert_eq!(rows.iter().map(balance).collect::<Result<Vec<_>, _>>()?, [40, 60]);
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let nodes = std::env::var("QUORATE_ENDPOINTS")
        .unwrap_or_else(|_| "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103".to_owned());
    let client = Client::builder().endpoints(nodes.split(',')).build()?;
    let result = run(&client).await;
    client.close().await;
    result
}
