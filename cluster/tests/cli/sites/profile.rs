//! Example: a profile that its owner always sees updated.
//!
//! Everybody reads profiles from the nearest mirror, which may lag. After an edit, the owner's session keeps the append's
//! bookmark, for instance in a cookie. A read with that bookmark waits until the mirror has the edit.

use std::time::Duration;

use quorate_client::{Bookmark, Client, Consistency, Result};

use super::{Site, block_on};

const LOG: &str = "profiles/ada";

/// Returns the cookie.
async fn edit(origin: &Client, profile: &'static str) -> Result<String> {
    Ok(origin.append(LOG, [profile]).await?.bookmark().to_string())
}

async fn show(mirror: &Client, cookie: Option<&str>) -> Result<String> {
    let mut consistency = Consistency::eventual();
    if let Some(bookmark) = cookie.and_then(|cookie| cookie.parse::<Bookmark>().ok()) {
        consistency = consistency.bookmark(bookmark);
    }
    let last = mirror.read(LOG).last(1).consistency(consistency).open().await?.collect().await?;
    Ok(last.iter().map(|read| String::from_utf8_lossy(&read.record.value)).collect())
}

#[test]
fn the_owner_of_a_profile_never_sees_an_old_one() -> Result<()> {
    let (eu, us) = Site::pair();
    eu.ok(&["log", "create", LOG]);
    let link = us.mirror("profiles", &eu, "profiles/*");
    block_on(async {
        let (origin, mirror) = (eu.client(), us.client());
        let cookie = edit(&origin, "lives in London").await?;
        assert_eq!(show(&mirror, Some(&cookie)).await?, "lives in London");

        // The link lags. Visitors see the old profile, while the owner's read waits.
        link.cut();
        let cookie = edit(&origin, "lives in Turin").await?;
        assert_eq!(show(&mirror, None).await?, "lives in London");
        let mut own_view = std::pin::pin!(show(&mirror, Some(&cookie)));
        let early = tokio::time::timeout(Duration::from_millis(300), &mut own_view).await;
        assert!(early.is_err(), "the mirror doesn't have the edit, but answered {early:?}");

        link.heal();
        assert_eq!(own_view.await?, "lives in Turin");
        Ok(())
    })
}
