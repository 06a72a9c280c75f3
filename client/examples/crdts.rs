//! A counter and a set that several sites change at once, on top of merged views.
//!
//! Both sites are in one cluster here. With two clusters, each would mirror the other's log.
//!
//! ```text
//! cargo run --release -p quorate-client --example crdts
//! ```

use std::{collections::BTreeMap, error::Error};

use quorate_client::{
    Client,
    merged::{Seen, View},
};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// A PN-counter: the totals that each writer has added and subtracted. A writer changes only its own totals, one change
/// at a time, and they only grow. So siblings merge by taking the maximum.
struct Counter(BTreeMap<String, (u64, u64)>);

impl Counter {
    fn of(seen: &Seen) -> Result<Self> {
        seen.merge(|values| {
            let mut merged = BTreeMap::<String, (u64, u64)>::new();
            for value in values {
                let totals: BTreeMap<String, (u64, u64)> = serde_json::from_slice(value)?;
                for (writer, (added, subtracted)) in totals {
                    let known = merged.entry(writer).or_default();
                    *known = (known.0.max(added), known.1.max(subtracted));
                }
            }
            Ok(Self(merged))
        })
    }

    fn value(&self) -> i128 {
        self.0.values().map(|&(added, subtracted)| i128::from(added) - i128::from(subtracted)).sum()
    }

    async fn add(view: &View, seen: &Seen, writer: &str, amount: i64) -> Result<()> {
        let mut counter = Self::of(seen)?;
        let (added, subtracted) = counter.0.entry(writer.to_owned()).or_default();
        *(if amount < 0 { subtracted } else { added }) += amount.unsigned_abs();
        view.put("likes", serde_json::to_vec(&counter.0)?, seen).await?;
        Ok(())
    }
}

/// An observed-remove set needs no state of its own: each element is a key. A removal deletes only the additions that it
/// has seen, so a concurrent addition wins.
fn contains(element: &Seen) -> bool {
    element.merge(|additions| !additions.is_empty())
}

/// Makes concurrent changes at two sites, and checks that both end with the same result.
pub async fn run(client: &Client) -> Result<()> {
    let mut views = Vec::new();
    for site in ["eu", "us"] {
        client.create_log(&format!("{site}/{{example-crdts}}"), true).await?;
    }
    for site in ["eu", "us"] {
        views.push(client.merged("{example-crdts}", ["eu", "us"]).writing_at(site).open().await?);
    }
    let (eu, us) = (&views[0], &views[1]);
    let in_conflict = |seen: &Seen| seen.siblings().len() == 2;

    // Each site starts from a version that both have, and doesn't see the other's change.
    Counter::add(eu, &eu.get("likes")?, "eu-1", 1).await?;
    let likes = eu.get("likes")?;
    let before = Counter::of(&likes)?.value();
    let same = us.wait_for("likes", |seen| seen.siblings() == likes.siblings()).await?;
    Counter::add(eu, &likes, "eu-1", 5).await?;
    Counter::add(us, &same, "us-1", -2).await?;
    for view in [eu, us] {
        let counter = Counter::of(&view.wait_for("likes", in_conflict).await?)?;
        assert_eq!(counter.value(), before + 3, "both changes count");
    }
    println!("{before} + 5 - 2 likes are {} at both sites", before + 3);

    eu.put("tags/new", "", &eu.get("tags/new")?).await?;
    let tag = eu.get("tags/new")?;
    let same = us.wait_for("tags/new", |seen| seen.siblings() == tag.siblings()).await?;
    eu.put("tags/new", "", &tag).await?;
    us.delete("tags/new", &same).await?;
    for view in [eu, us] {
        assert!(contains(&view.wait_for("tags/new", in_conflict).await?), "the addition wins");
    }
    us.delete("tags/new", &us.get("tags/new")?).await?;
    eu.wait_for("tags/new", |seen| !contains(seen)).await?;
    println!("a tag survived a concurrent removal, but not a later one");
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let nodes = std::env::var("QUORATE_ENDPOINTS")
        .unwrap_or_else(|_| "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103".to_owned());
    let client = Client::builder().endpoints(nodes.split(',')).build()?;
    run(&client).await
}
