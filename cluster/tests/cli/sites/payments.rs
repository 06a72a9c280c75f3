//! Example: payments that survive the loss of a site.
//!
//! A mirror is asynchronous, so a failover can lose the last records. To lose none that matters, wait until the mirror
//! has the append's bookmark, and only then confirm the payment. The payment's id is also its producer id. Mirrors copy
//! producers, so a customer who got no confirmation can safely try again at the other site.

use std::time::Duration;

use quorate_client::{AppendOptions, Appended, Client, Consistency, ProducerId, Result};

use super::{Site, block_on};

const LOG: &str = "payments";

async fn record(site: &Client, payment: u8) -> Result<Appended> {
    let producer = Some((ProducerId([payment; 16]), 0));
    let once = AppendOptions { producer, ..AppendOptions::default() };
    site.append_with(LOG, [format!("payment {payment}")], &once).await
}

/// Returns when both sites have the payment. Only then may the customer get a confirmation.
async fn pay(source: &Client, mirror: &Client, payment: u8) -> Result<()> {
    let appended = record(source, payment).await?;
    mirror.describe_log(LOG, &Consistency::eventual().bookmark(appended.bookmark())).await?;
    Ok(())
}

async fn ledger(site: &Client) -> Result<Vec<String>> {
    let records = site.read(LOG).open().await?.collect().await?;
    Ok(records.iter().map(|read| String::from_utf8_lossy(&read.record.value).into()).collect())
}

#[test]
fn every_confirmed_payment_survives_the_loss_of_a_site_exactly_once() -> Result<()> {
    let (mut eu, us) = Site::pair();
    eu.ok(&["log", "create", LOG]);
    let link = us.mirror("dr", &eu, LOG);
    let payments = |last: u8| (1..=last).map(|n| format!("payment {n}")).collect::<Vec<_>>();
    block_on(async {
        let (at_eu, at_us) = (eu.client(), us.client());
        for payment in 1..=10 {
            pay(&at_eu, &at_us, payment).await?;
        }

        // The link fails. Payment 11 is only in eu, so it is not confirmed.
        link.cut();
        let impatient = at_us.with_timeout(Duration::from_millis(300));
        assert!(pay(&at_eu, &impatient, 11).await.is_err());
        assert_eq!(ledger(&at_eu).await?, payments(11));

        // Then eu is lost, and us takes over.
        eu.cluster.kill_node(1);
        us.ok(&["mirror", "promote", "dr", "--force"]);
        assert_eq!(ledger(&at_us).await?, payments(10));

        // Customer 11 tries again. So does customer 10, whose confirmation never arrived.
        assert!(record(&at_us, 10).await?.deduplicated);
        assert!(!record(&at_us, 11).await?.deduplicated);
        assert_eq!(ledger(&at_us).await?, payments(11));
        Ok(())
    })
}
