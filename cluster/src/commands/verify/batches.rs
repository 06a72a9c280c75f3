//! Compares the stored batches of all replicas, read back from their disks.

use std::collections::VecDeque;

use futures::{StreamExt, future::join_all};
use quorate_client::{BatchDigest, Client, Consistency, Error, ErrorKind, Position};
use quorate_kit::exit::Failure;
use quorate_proto::admin::v1::BatchDigestsResponse;

use super::{digests::LogRange, name_nodes, odd_ones};
use crate::commands::nodes::Node;

/// The result for one log.
#[derive(Debug, Default)]
pub struct Scan {
    /// How many batches are the same on all replicas, and undamaged.
    pub batches: u64,
    /// How many records they have.
    pub records: u64,
    /// A sentence for each difference or damaged batch.
    pub findings: Vec<String>,
    /// Those of the findings that are damage, which all replicas may have alike.
    pub damage: Vec<String>,
    /// Replicas that did not answer, and why.
    pub unanswered: Vec<String>,
}

impl Scan {
    /// Notes a replica's error. A node checks the rows of a table itself, and reports damage as an error.
    fn failed(&mut self, log: &LogRange, id: u64, error: &Error) {
        let sentence = format!("log {}, node {id}: {error}", log.name);
        match error.kind() {
            ErrorKind::Corrupt => self.found(sentence, true),
            _ => self.unanswered.push(sentence),
        }
    }

    fn found(&mut self, sentence: String, is_damage: bool) {
        if is_damage {
            self.damage.push(sentence.clone());
        }
        self.findings.push(sentence);
    }
}

/// Reads `log` back from each of `nodes`, up to the first difference.
///
/// # Errors
/// The cluster can't describe the log.
pub async fn scan(
    client: &Client,
    nodes: &[&Node],
    group: u32,
    log: &LogRange,
) -> Result<Scan, Failure> {
    let mut scan = Scan::default();
    let opened = nodes.iter().map(|node| async move {
        let stream =
            node.admin.batch_digests(group, &log.name, log.incarnation, log.from, log.to).await;
        (node.id, stream)
    });
    let mut replicas = Vec::new();
    for (id, opened) in join_all(opened).await {
        match opened {
            Ok(stream) => replicas.push(Replica { id, stream, from: 0, waiting: VecDeque::new() }),
            Err(error) => scan.failed(log, id, &error),
        }
    }
    loop {
        let heads = join_all(replicas.iter_mut().map(Replica::head)).await;
        let mut step = Vec::with_capacity(heads.len());
        for (id, head) in heads {
            match head {
                Ok(head) => step.push((id, head)),
                Err(error) => scan.failed(log, id, &error),
            }
        }
        if step.len() < replicas.len() {
            return Ok(scan);
        }
        match verdict_on(&step) {
            Verdict::End => return Ok(scan),
            Verdict::Same(batch) => {
                scan.batches += 1;
                scan.records += u64::from(batch.count);
                for replica in &mut replicas {
                    replica.waiting.pop_front();
                }
            }
            Verdict::Finding { offset, what, is_damage } => {
                match current_start(client, group, log).await? {
                    // Replicas delete and trim at different times, and that is no difference.
                    None => return Ok(scan),
                    Some(start) if start > offset => {
                        replicas.iter_mut().for_each(|replica| replica.from = start);
                    }
                    Some(_) => {
                        scan.found(format!("log {}, offset {offset}: {what}", log.name), is_damage);
                        return Ok(scan);
                    }
                }
            }
        }
    }
}

/// The log's first offset by now; `None` if it was deleted in the meantime.
async fn current_start(
    client: &Client,
    group: u32,
    log: &LogRange,
) -> Result<Option<u64>, Failure> {
    // A linearizable description of a mirror's copy would need its source. A list refers to this cluster.
    let list = client.list_available_logs(&log.name, 1, None, &Consistency::linearizable()).await?;
    if list.missing_groups.contains(&group) {
        return Err(quorate_kit::listing::unavailable(&[group], "its replicas can't be compared"));
    }
    let of_group = list.headers.into_iter().filter(|header| header.group == group);
    let positions = of_group.map(|header| Position::from_bytes(header.position));
    let newest = positions.fold(Consistency::eventual(), Consistency::at_least);
    match client.describe_log(&log.name, &newest).await {
        Ok((now, _)) => {
            Ok((super::rest::stored_as(&now) == log.incarnation).then_some(now.start_offset))
        }
        Err(error) if error.kind() == ErrorKind::LogNotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}

struct Replica {
    id: u64,
    stream: quorate_client::Answers<BatchDigestsResponse>,
    /// Batches that begin before this offset are skipped.
    from: u64,
    waiting: VecDeque<BatchDigest>,
}

impl Replica {
    /// The next batch; `None` at the end.
    async fn head(&mut self) -> (u64, Result<Option<BatchDigest>, Error>) {
        loop {
            let skipped = self.waiting.partition_point(|batch| batch.first_offset < self.from);
            self.waiting.drain(..skipped);
            if !self.waiting.is_empty() {
                break;
            }
            match self.stream.next().await {
                Some(Ok(answer)) => self.waiting.extend(answer.batches),
                Some(Err(error)) => return (self.id, Err(error)),
                None => break,
            }
        }
        (self.id, Ok(self.waiting.front().copied()))
    }
}

#[derive(Debug, PartialEq)]
enum Verdict {
    /// All replicas are at their end.
    End,
    /// All replicas have this batch, undamaged.
    Same(BatchDigest),
    Finding {
        offset: u64,
        what: String,
        is_damage: bool,
    },
}

/// Compares the next batch of each replica.
fn verdict_on(step: &[(u64, Option<BatchDigest>)]) -> Verdict {
    let present = || step.iter().filter_map(|(id, b)| Some((*id, b.as_ref()?)));
    let Some(offset) = present().map(|(_, b)| b.first_offset).min() else { return Verdict::End };
    let finding = |what| Verdict::Finding { offset, what, is_damage: false };

    // A wrong checksum shows which replica is damaged, without comparing it with the others.
    let damaged: Vec<u64> = present()
        .filter(|(_, b)| b.first_offset == offset && b.computed_crc32c != b.stored_crc32c)
        .map(|(id, _)| id)
        .collect();
    if !damaged.is_empty() {
        let what =
            format!("the batch is damaged on {}: its checksum is wrong", name_nodes(&damaged));
        return Verdict::Finding { offset, what, is_damage: true };
    }
    let here = |b: &Option<BatchDigest>| b.filter(|b| b.first_offset == offset);
    let missing: Vec<u64> =
        step.iter().filter(|(_, b)| here(b).is_none()).map(|(id, _)| *id).collect();
    if !missing.is_empty() {
        return finding(format!("the batch is missing on {}", name_nodes(&missing)));
    }
    let mut batches = present().map(|(_, b)| *b);
    let first = batches.next().expect("one is present, see above");
    if batches.all(|b| b == first) {
        return Verdict::Same(first);
    }
    finding(format!("the batch is not the same on all nodes: {}", odd_ones(present())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(first_offset: u64, crc: u32) -> Option<BatchDigest> {
        Some(BatchDigest {
            first_offset,
            count: 3,
            timestamp_ms: 5,
            computed_crc32c: crc,
            stored_crc32c: crc,
        })
    }

    #[test]
    fn verdicts() {
        let rotten = batch(4, 1).map(|b| BatchDigest { computed_crc32c: 9, ..b });
        type Row = ([Option<BatchDigest>; 3], Result<Option<u64>, &'static str>);
        let table: [Row; 8] = [
            ([None; 3], Ok(None)),
            ([batch(4, 1); 3], Ok(Some(4))),
            (
                [batch(4, 1), batch(4, 2), batch(4, 1)],
                Err("4: the batch is not the same on all nodes: node 2 differs from nodes 1 and 3"),
            ),
            ([batch(4, 1), batch(4, 1), None], Err("4: the batch is missing on node 3")),
            ([batch(7, 1), batch(4, 1), batch(4, 1)], Err("4: the batch is missing on node 1")),
            (
                [batch(4, 1), batch(7, 1), batch(7, 1)],
                Err("4: the batch is missing on nodes 2 and 3"),
            ),
            (
                [batch(4, 1), rotten, batch(4, 1)],
                Err("4: the batch is damaged on node 2: its checksum is wrong"),
            ),
            (
                [rotten, rotten, rotten],
                Err("4: the batch is damaged on nodes 1, 2 and 3: its checksum is wrong"),
            ),
        ];
        for (heads, want) in table {
            let step: Vec<_> = (1..).zip(heads).collect();
            let got = match verdict_on(&step) {
                Verdict::End => Ok(None),
                Verdict::Same(b) => Ok(Some(b.first_offset)),
                Verdict::Finding { offset, what, .. } => Err(format!("{offset}: {what}")),
            };
            assert_eq!(got, want.map_err(str::to_owned), "{heads:?}");
        }
    }

    #[test]
    fn damage_that_a_node_reports_is_a_finding() {
        use quorate_proto::{refusals::Refusal, v1::ErrorKind as Kind};
        let log = LogRange { name: "t".into(), incarnation: 1, from: 0, to: 0 };
        for (kind, want) in [(Kind::Corrupt, (1, 0)), (Kind::Unavailable, (0, 1))] {
            let mut scan = Scan::default();
            scan.failed(&log, 2, &Error::from_detail(Refusal::of(kind).detail("so it is")));
            assert_eq!((scan.findings.len(), scan.unanswered.len()), want, "{kind:?}");
        }
    }

    #[test]
    fn timestamps_and_counts_are_compared_too() {
        let late = batch(4, 1).map(|b| BatchDigest { timestamp_ms: 6, ..b });
        let long = batch(4, 1).map(|b| BatchDigest { count: 4, ..b });
        for odd in [late, long] {
            let verdict = verdict_on(&[(1, batch(4, 1)), (2, odd), (3, batch(4, 1))]);
            assert!(matches!(verdict, Verdict::Finding { offset: 4, .. }), "{verdict:?}");
        }
    }
}
