//! `quorate-bench etcd-put` and `etcd-range`: the same loads for etcd, through its v3 API. Also etcd's
//! side of `quorate-bench table`.

use std::ops::Range;

use bytes::Bytes;
use quorate_kit::{exit::Failure, output::Output};
use rand::{Rng, SeedableRng, rngs::SmallRng};
use tonic::transport::Channel;

use self::pb::{
    Compare, PutRequest, RangeRequest, RangeResponse, RequestOp, StatusRequest, TxnRequest,
    kv_client::KvClient, maintenance_client::MaintenanceClient,
};
use super::{
    connect,
    load::{Client, Work, closed_loop, drive},
    payload::Payload,
    plan::Plan,
    report::{Report, Settings},
    table::Store,
};
use crate::args::{Keys, Load};

#[allow(missing_docs, clippy::doc_lazy_continuation)]
mod pb {
    tonic::include_proto!("etcdserverpb");
}

/// Unanswered puts while storing the keys that `etcd-range` reads.
const FILL_AT_ONCE: usize = 256;

/// `quorate-bench etcd-put`.
///
/// # Errors
/// etcd can't be reached or keeps failing.
pub async fn put(plan: &Plan, load: &Load, keys: &Keys, output: Output) -> Result<(), Failure> {
    let payload = Payload::new(plan.size);
    let connections = connect::channels(plan).await?;
    let run = plan.run();
    let clients = (0..load.clients as usize).map(|id| {
        let client = Putter {
            client: client(&connections, id),
            payload: payload.clone(),
            keys: keys.keys,
            rng: SmallRng::from_os_rng(),
        };
        closed_loop(run.clone(), id, client)
    });
    let measured = drive(&run, load.warm_up, clients.collect::<Vec<_>>()).await?;
    Report::new(settings("etcd put", plan, keys), &measured).write(output)
}

/// `quorate-bench etcd-range`.
///
/// # Errors
/// As [`put`].
pub async fn range(
    plan: &Plan,
    load: &Load,
    keys: &Keys,
    serializable: bool,
    output: Output,
) -> Result<(), Failure> {
    let connections = connect::channels(plan).await?;
    output.note(&format!("storing {} keys", keys.keys));
    let payload = Payload::new(plan.size);
    fill(&connections, &payload, keys).await?;
    let run = plan.run();
    let clients = (0..load.clients as usize).map(|id| {
        let client = Getter {
            client: client(&connections, id),
            serializable,
            payload: payload.clone(),
            keys: keys.keys,
            rng: SmallRng::from_os_rng(),
        };
        closed_loop(run.clone(), id, client)
    });
    let measured = drive(&run, load.warm_up, clients.collect::<Vec<_>>()).await?;
    let workload = if serializable { "etcd range (serializable)" } else { "etcd range" };
    Report::new(settings(workload, plan, keys), &measured).write(output)
}

fn settings(workload: &str, plan: &Plan, keys: &Keys) -> Settings {
    Settings { spread: keys.keys, ..plan.settings(workload, 1, 1) }
}

fn client(connections: &[Channel], id: usize) -> KvClient<Channel> {
    KvClient::new(connections[id % connections.len()].clone())
}

/// Key number `n`. All keys have the same length.
pub fn key(n: u64) -> Bytes {
    format!("bench/{n:010}").into()
}

async fn fill(connections: &[Channel], payload: &Payload, keys: &Keys) -> Result<(), Failure> {
    use futures::{StreamExt, TryStreamExt};
    let puts = (0..keys.keys).map(|n| {
        let request = PutRequest { key: key(n), value: payload.of(n) };
        let mut client = client(connections, n as usize);
        async move { client.put(request).await.map(drop) }
    });
    futures::stream::iter(puts)
        .buffer_unordered(FILL_AT_ONCE)
        .try_collect::<()>()
        .await
        .map_err(|s| connect::status_failure(&s).at("storing the keys"))
}

/// The leader's endpoint.
///
/// # Errors
/// A member does not answer, or the members do not agree on a leader yet.
pub async fn leader(endpoints: &[String]) -> Result<String, Failure> {
    let mut members = Vec::new();
    for endpoint in endpoints {
        let mut client = MaintenanceClient::new(connect::channel(endpoint).await?);
        let status = client.status(StatusRequest {}).await;
        let status = status.map_err(|s| connect::status_failure(&s))?.into_inner();
        members.push((status.header.map(|h| h.member_id), status.leader, endpoint));
    }
    let leader = members[0].1;
    let found = members.iter().find(|(id, ..)| leader != 0 && *id == Some(leader));
    match found {
        Some((_, _, endpoint)) if members.iter().all(|m| m.1 == leader) => Ok((*endpoint).clone()),
        _ => Err(Failure::refused("etcd has no leader yet")),
    }
}

/// Stores `value` under key number `number`.
///
/// # Errors
/// etcd refuses it.
pub async fn put_one(channel: Channel, number: u64, value: Bytes) -> Result<(), Failure> {
    let request = PutRequest { key: key(number), value };
    let done = KvClient::new(channel).put(request).await;
    done.map(drop).map_err(|s| connect::status_failure(&s))
}

/// etcd as a [`Store`]. The version of a key is the revision of its last change.
#[derive(Clone)]
pub struct Connection(pub Channel);

impl Connection {
    /// Does the puts if the comparisons hold, and returns their revision.
    async fn commit(&self, compare: Vec<Compare>, puts: Vec<PutRequest>) -> Result<u64, Failure> {
        let success = puts.into_iter().map(|put| RequestOp { request_put: Some(put) }).collect();
        let answer = KvClient::new(self.0.clone()).txn(TxnRequest { compare, success }).await;
        let answer = answer.map_err(|s| connect::status_failure(&s))?.into_inner();
        let revision = answer.header.filter(|_| answer.succeeded).map(|header| header.revision);
        revision.ok_or_else(|| Failure::refused("etcd found another revision of the key"))
    }
}

impl Store for Connection {
    async fn fill(&self, keys: Range<u64>, payload: &Payload) -> Result<Vec<u64>, Failure> {
        let puts = keys.clone().map(|n| PutRequest { key: key(n), value: payload.of(n) }).collect();
        let revision = self.commit(Vec::new(), puts).await?;
        Ok(keys.map(|_| revision).collect())
    }

    async fn get(&self, n: u64) -> Result<Option<Bytes>, Failure> {
        let request = RangeRequest { key: key(n), ..Default::default() };
        let answer = KvClient::new(self.0.clone()).range(request).await;
        let mut answer = answer.map_err(|s| connect::status_failure(&s))?.into_inner();
        Ok(answer.kvs.pop().map(|kv| kv.value))
    }

    async fn swap(&self, n: u64, version: u64, value: Bytes) -> Result<u64, Failure> {
        const LAST_CHANGE: i32 = 2;
        let key = key(n);
        let compare =
            Compare { target: LAST_CHANGE, key: key.clone(), mod_revision: Some(version) };
        self.commit(vec![compare], vec![PutRequest { key, value }]).await
    }
}

struct Putter {
    client: KvClient<Channel>,
    payload: Payload,
    keys: u64,
    rng: SmallRng,
}

impl Client for Putter {
    async fn call(&mut self) -> Result<Work, Failure> {
        let value = self.payload.next(&mut self.rng);
        let bytes = value.len() as u64;
        let request = PutRequest { key: key(self.rng.random_range(0..self.keys)), value };
        self.client.put(request).await.map_err(|s| connect::status_failure(&s))?;
        Ok(Work { records: 1, bytes })
    }
}

struct Getter {
    client: KvClient<Channel>,
    serializable: bool,
    payload: Payload,
    keys: u64,
    rng: SmallRng,
}

impl Client for Getter {
    async fn call(&mut self) -> Result<Work, Failure> {
        let n = self.rng.random_range(0..self.keys);
        let request =
            RangeRequest { key: key(n), serializable: self.serializable, ..Default::default() };
        let answer = self.client.range(request).await.map_err(|s| connect::status_failure(&s))?;
        check(&answer.into_inner(), &self.payload.of(n))
    }
}

/// Counts an answer only if it has exactly the value that was stored.
fn check(answer: &RangeResponse, put: &Bytes) -> Result<Work, Failure> {
    match &answer.kvs[..] {
        [kv] if kv.value == *put => Ok(Work { records: 1, bytes: put.len() as u64 }),
        _ => Err(Failure::refused("etcd answered without the value that was stored")),
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    /// With a wrong field number, etcd would understand another request: 8 is `keys_only`.
    #[test]
    fn the_encoding_is_what_etcd_expects() {
        let range =
            RangeRequest { key: "k".into(), range_end: "l".into(), limit: 2, serializable: true };
        assert_eq!(range.encode_to_vec(), b"\x0a\x01k\x12\x01l\x18\x02\x38\x01");
        let put = PutRequest { key: "k".into(), value: "v".into() };
        assert_eq!(put.encode_to_vec(), b"\x0a\x01k\x12\x01v");
    }

    #[test]
    fn only_the_value_that_was_stored_counts() {
        let put = Bytes::from_static(b"abc");
        let kv = |value: &'static [u8]| pb::KeyValue { key: "k".into(), value: value.into() };
        let answer = |kvs| RangeResponse { kvs };
        assert_eq!(check(&answer(vec![kv(b"abc")]), &put).unwrap().bytes, 3);
        for kvs in [vec![], vec![kv(b"")], vec![kv(b"abd")], vec![kv(b"abc"), kv(b"abc")]] {
            check(&answer(kvs), &put).unwrap_err();
        }
    }
}
