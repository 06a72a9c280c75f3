//! `GetKeys` and `ScanTable`: the rows of one view of a table.

use std::{pin::Pin, sync::Arc, time::Duration};

use futures::Stream;
use prost::Message;
use quorate_proto::v1::{
    self as wire, ErrorKind, GetKeysRequest, GetKeysResponse, ReadHeader, ScanTableRequest,
    ScanTableResponse,
};
use quorate_state_machine::{
    limits,
    outcome::{LogDescription, Refused},
    planted,
    store::ReadView,
    table::{Lifetimes, Table, after_prefix},
    types::Offset,
};
use tonic::Status;

use super::{
    LogQuery, MAX_ANSWER_BYTES, check_running,
    cursor::{MESSAGE_BYTES, or_unlimited},
    expired::Judgement,
    header, view_of_log,
};
use crate::{
    api::{
        access::Credentials,
        answers::{self, Allowance, Held},
        context::{Context, Deadline},
        errors::ApiError,
        relay::unmet,
        tables::wire_row,
        tick,
    },
    read::consistency::ConsistentView,
    runtime,
};

/// A scan keeps the disk space of everything that its group deletes meanwhile.
const SCAN_LIMIT: Duration = Duration::from_secs(5 * 60);

/// Up to this many keys are looked up without moving the thread's other tasks, which costs more than they do.
const FEW_KEYS: usize = 16;

pub(in crate::api) type Scan =
    Pin<Box<dyn Stream<Item = Result<ScanTableResponse, Status>> + Send>>;

pub(super) fn check_is_table(log: &LogDescription) -> Result<(), ApiError> {
    match log.table {
        Some(_) => Ok(()),
        None => Err(ApiError::invalid(Refused::NoTable(log.name.clone()).to_string())),
    }
}

/// A view in which the log is a table with all its rows.
async fn view_of_table(
    context: &Context,
    query: LogQuery,
    deadline: Deadline,
) -> Result<(ConsistentView, LogDescription), ApiError> {
    let (view, log) = view_of_log(context, query, deadline).await?;
    check_is_table(&log)?;
    check_is_complete(&log)?;
    Ok((view, log))
}

pub(super) fn check_is_complete(log: &LogDescription) -> Result<(), ApiError> {
    if log.table.as_ref().is_some_and(|table| table.incomplete) {
        let why = format!(
            "table {:?} is a copy that still lacks rows. Wait until its mirror or restore has caught up",
            log.name
        );
        return Err(ApiError::of(ErrorKind::Unavailable, why));
    }
    Ok(())
}

/// Refuses a read by key if the table gives a reason.
fn check_serves_keys(
    log: &LogDescription,
    refusal: fn(&Table, &str) -> Option<Refused>,
) -> Result<(), ApiError> {
    match log.table.as_ref().and_then(|table| refusal(table, log.name.as_str())) {
        None => Ok(()),
        Some(why @ Refused::RowsNotReady(_)) => {
            Err(ApiError::of(ErrorKind::Unavailable, why.to_string()))
        }
        Some(why) => Err(ApiError::invalid(why.to_string())),
    }
}

/// Answers from this replica.
pub(super) async fn get(
    context: &Context,
    request: &GetKeysRequest,
    deadline: Deadline,
) -> Result<GetKeysResponse, ApiError> {
    let got = get_once(context, request, deadline).await?;
    if !got.needs_tick {
        return Ok(got.response);
    }
    let (_, group) = context.locate(&request.log)?;
    // Both are rare, and would make the future of every get larger.
    Box::pin(tick::request(context, group, deadline)).await?;
    Ok(Box::pin(get_once(context, request, deadline)).await?.response)
}

struct Got {
    response: GetKeysResponse,
    /// One of the rows may have expired since the group's last entry.
    needs_tick: bool,
}

async fn get_once(
    context: &Context,
    request: &GetKeysRequest,
    deadline: Deadline,
) -> Result<Got, ApiError> {
    let (name, group) = context.locate(&request.log)?;
    // Programs compute their lists of keys, so an empty one is no mistake.
    if !request.keys.is_empty() {
        limits::check_keys(request.keys.iter().map(AsRef::as_ref))?;
    }
    let (consistency, incarnation) = (request.consistency.clone(), request.incarnation);
    let query = LogQuery { group, name, consistency, incarnation };
    let (view, log) = view_of_table(context, query, deadline).await?;
    check_serves_keys(&log, Table::refuses_lookups)?;
    // A policy has deleted the rows below this offset, and later steps remove them.
    let first_offset = log.table.as_ref().map_or(Offset(0), |table| table.first_offset());
    let Judgement { lifetimes, present } = Judgement::of(context, group, &view, &log)?;
    let at_present = present.zip(log.table.as_deref());
    let at_present = at_present.map(|(now, table)| Lifetimes::at(now, table, view.state.level()));
    let mut newest_deletion = None;
    let mut deletions = Vec::new();
    let mut needs_tick = false;
    let mut look_up = || {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for (key_index, key) in (0..).zip(&request.keys) {
            let Some(row) = view.state.row(&log, key)? else { continue };
            let is_absent = row.deleted || lifetimes.hides(&row);
            if is_absent {
                newest_deletion = newest_deletion.max(Some(row.offset.0));
            }
            if row.deletes_in_topic() {
                deletions.push(wire::KeyDeletion { key_index, timestamp_ms: row.timestamp.0 });
            }
            if is_absent || row.offset < first_offset {
                continue;
            }
            needs_tick |= at_present.is_some_and(|lifetimes| lifetimes.hides(&row));
            let row = wire_row(row)?;
            bytes += row.encoded_len() + 4;
            if bytes > MAX_ANSWER_BYTES && !rows.is_empty() {
                let why = format!(
                    "the rows of these keys have more than {MAX_ANSWER_BYTES} bytes. Ask for fewer keys, or scan \
                     the table"
                );
                return Err(
                    ApiError::invalid(why).limited_by("answer_bytes", MAX_ANSWER_BYTES as u64)
                );
            }
            rows.push(row);
        }
        Ok(rows)
    };
    let rows =
        if request.keys.len() <= FEW_KEYS { look_up() } else { runtime::DISK_WAITS.run(look_up) }?;
    let header = header(context, group, &view.provenance, Some(&log));
    let response = GetKeysResponse { header: Some(header), rows, newest_deletion, deletions };
    Ok(Got { response, needs_tick })
}

/// Like [`get`], but it waits until the answer fits into the node's budget.
pub(in crate::api) async fn get_within(
    context: &Context,
    credentials: &Credentials,
    request: &GetKeysRequest,
    deadline: Deadline,
) -> Result<(GetKeysResponse, Held), ApiError> {
    let allowance = Allowance::of(context, credentials);
    allowance.make(|| get(context, request, deadline), GetKeysResponse::encoded_len).await
}

/// Where a scan continues.
#[derive(Clone)]
enum Next {
    Key { from: Vec<u8>, to: Option<Vec<u8>> },
    Offset(Offset),
    End,
}

#[derive(Clone)]
struct Progress {
    next: Next,
    rows_left: u64,
    bytes_left: u64,
    keys_only: bool,
    reverse: bool,
    compacted_only: bool,
    deletions: bool,
    /// Only a scan by key leaves out expired rows.
    lifetimes: Lifetimes,
}

impl Progress {
    fn of(request: &ScanTableRequest) -> Result<Self, ApiError> {
        let ScanTableRequest { prefix, from_key, to_key, .. } = request;
        limits::check_table_key(prefix)?;
        // A bound may be one byte longer than a key: that is how a caller continues after the key.
        for bound in [from_key].into_iter().chain(to_key) {
            limits::check_table_key(bound.get(1..).unwrap_or_default())?;
        }
        let next = match request.from_offset {
            Some(_)
                if !prefix.is_empty()
                    || !from_key.is_empty()
                    || to_key.is_some()
                    || request.reverse =>
            {
                let why = "a scan by offset can't have `prefix`, `from_key`, `to_key` or `reverse`";
                return Err(ApiError::invalid(why));
            }
            Some(offset) => Next::Offset(Offset(offset)),
            None => {
                let ends = after_prefix(prefix).into_iter().chain(to_key.as_deref().map(Vec::from));
                Next::Key { from: prefix.max(from_key).to_vec(), to: ends.min() }
            }
        };
        let [rows_left, bytes_left] = [request.max_rows, request.max_bytes].map(or_unlimited);
        Ok(Self {
            next,
            rows_left,
            bytes_left,
            keys_only: request.keys_only,
            reverse: request.reverse,
            compacted_only: request.compacted_only && request.from_offset.is_some(),
            deletions: request.deletions,
            lifetimes: Lifetimes::default(),
        })
    }

    fn is_done(&self) -> bool {
        matches!(self.next, Next::End) || self.rows_left == 0 || self.bytes_left == 0
    }

    /// Like [`Self::step`], but it waits until the message fits into the node's budget for answers.
    async fn step_within(
        &mut self,
        allowance: &Allowance,
        state: &ReadView,
        log: &LogDescription,
    ) -> Result<(Option<ScanTableResponse>, Held), ApiError> {
        let before = self.clone();
        let step = || {
            self.clone_from(&before);
            std::future::ready(runtime::in_place(|| self.step(state, log)))
        };
        allowance.make(step, |message| message.as_ref().map_or(0, decoded_bytes)).await
    }

    /// The next message. `None`: this step has found no rows, but a later one may. Reads from the disk.
    fn step(
        &mut self,
        state: &ReadView,
        log: &LogDescription,
    ) -> Result<Option<ScanTableResponse>, ApiError> {
        // Deletions that old releases have stored count in a page, so a small limit must not make all pages tiny.
        let bytes = self.bytes_left.clamp(16 * 1024, MESSAGE_BYTES as u64) as usize;
        let most = (usize::try_from(self.rows_left).unwrap_or(usize::MAX), bytes);
        let (mut rows, next) = match std::mem::replace(&mut self.next, Next::End) {
            Next::Key { from, to } if self.deletions => {
                let mut page = state.deletions(log, (&from, to.as_deref()), most, self.reverse)?;
                page.rows.retain(quorate_state_machine::table::Row::deletes_in_topic);
                let rest = |bound| match self.reverse {
                    true => Next::Key { from, to: Some(bound) },
                    false => Next::Key { from: bound, to },
                };
                (page.rows, page.next.map(rest))
            }
            Next::Key { from, to } if self.reverse => {
                let page =
                    state.rows_in_reverse(log, (&from, to.as_deref()), most, self.lifetimes)?;
                (page.rows, page.next.map(|to| Next::Key { from, to: Some(to) }))
            }
            Next::Key { from, to } => {
                let page = state.rows(log, (&from, to.as_deref()), most, self.lifetimes)?;
                (page.rows, page.next.map(|from| Next::Key { from, to }))
            }
            Next::Offset(from) => {
                let to = if self.compacted_only { log.start_offset } else { log.next_offset };
                let rows = state.rows_by_offset(log, (from, to), most)?;
                let next = rows.last().map(|last| Next::Offset(Offset(last.offset.0 + 1)));
                (rows, next)
            }
            Next::End => (Vec::new(), None),
        };
        rows.retain(|row| {
            let is_wanted = self.bytes_left > 0;
            self.bytes_left = self.bytes_left.saturating_sub(row.record.len() as u64);
            is_wanted
        });
        (self.next, self.rows_left) =
            (next.unwrap_or(Next::End), self.rows_left - rows.len() as u64);
        if rows.is_empty() {
            return Ok(None);
        }
        if self.compacted_only && !self.keys_only {
            let rows = rows.iter().map(|row| (row.offset.0, row.timestamp.0, &row.record[..]));
            let batch = Some(wire::RowBatch::of(rows));
            return Ok(Some(ScanTableResponse { batch, ..Default::default() }));
        }
        let mut rows = rows.into_iter().map(wire_row).collect::<Result<Vec<_>, _>>()?;
        if self.keys_only {
            for record in rows.iter_mut().filter_map(|row| row.record.as_mut()) {
                record.value.clear();
                record.headers.clear();
            }
        }
        Ok(Some(ScanTableResponse { rows, ..Default::default() }))
    }
}

/// Small rows take more memory than their encoding.
fn decoded_bytes(message: &ScanTableResponse) -> usize {
    message.encoded_len() + size_of_val(&message.rows[..])
}

/// A view after a tick, if any of the table's rows may have expired since the group's last entry.
async fn view_for_scan_by_key(
    context: &Context,
    query: LogQuery,
    deadline: Deadline,
) -> Result<(ConsistentView, LogDescription), ApiError> {
    let (view, log) = view_of_table(context, query.clone(), deadline).await?;
    let needs_tick = match Judgement::of(context, query.group, &view, &log)?.present {
        Some(present) => runtime::in_place(|| view.state.may_expire_by(&log, present))?,
        None => false,
    };
    if !needs_tick {
        return Ok((view, log));
    }
    drop(view);
    Box::pin(tick::request(context, query.group, deadline)).await?;
    Box::pin(view_of_table(context, query, deadline)).await
}

/// Serves a scan. Fails before the stream starts if it can't be served as requested.
pub(in crate::api) async fn scan(
    context: Arc<Context>,
    credentials: Credentials,
    request: ScanTableRequest,
    deadline: Deadline,
) -> Result<(Scan, ReadHeader), ApiError> {
    let (name, group) = context.locate(&request.log)?;
    if unmet::requested(request.consistency.as_ref()) {
        let why = "a scan can't be forwarded; use ON_UNMET_WAIT or ON_UNMET_REDIRECT";
        return Err(ApiError::unsupported(why));
    }
    let mut progress = Progress::of(&request)?;
    let (consistency, incarnation) = (request.consistency.clone(), request.incarnation);
    let query = LogQuery { group, name, consistency, incarnation };
    let (view, log) = match request.from_offset {
        Some(_) => view_of_table(&context, query, deadline).await?,
        None => {
            let (view, log) = view_for_scan_by_key(&context, query, deadline).await?;
            check_serves_keys(&log, Table::refuses_keys)?;
            progress.lifetimes = Judgement::of(&context, group, &view, &log)?.lifetimes;
            (view, log)
        }
    };
    let replica = context.replicas.get(group)?;
    let allowance = Allowance::of(&context, &credentials);
    let (rows, mut held) = progress.step_within(&allowance, &view.state, &log).await?;
    let rows = rows.unwrap_or_default();
    let mut header = header(&context, group, &view.provenance, Some(&log));
    if planted::is("scan_offset_from_later_index") {
        runtime::sleep(Duration::from_millis(20)).await;
        let later = replica.group().view()?.log(&log.name)?;
        header.next_offset = later.map_or(header.next_offset, |log| log.next_offset.0);
    }
    let first =
        ScanTableResponse { header: Some(header.clone()), reversed: request.reverse, ..rows };
    let (sender, receiver) = answers::channel();
    runtime::spawn(async move {
        let rest = async {
            let mut message = Some(first);
            loop {
                if let Some(message) = message.take()
                    && sender.send((Ok(message), std::mem::take(&mut held))).await.is_err()
                {
                    return Ok(());
                }
                if progress.is_done() || sender.is_closed() {
                    return Ok(());
                }
                check_running(&context, &replica, &credentials, &request)?;
                (message, held) = progress.step_within(&allowance, &view.state, &log).await?;
            }
        };
        let ended = tokio::select! {
            biased;
            ended = runtime::timeout(SCAN_LIMIT, rest) => ended.unwrap_or_else(|_| Err(too_slow())),
            () = context.stop.cancelled() => Err(ApiError::shutting_down()),
        };
        // The caller may take any time to accept the error.
        drop((view, replica));
        if let Err(error) = ended {
            // The caller may have gone.
            let _ = sender.send((Err(error.into_status()), Held::default())).await;
        }
    });
    Ok((Box::pin(receiver), header))
}

fn too_slow() -> ApiError {
    let why = "the scan was open for five minutes, which is the limit. Read faster, or scan smaller ranges";
    ApiError::of(ErrorKind::Deadline, why).limited_by("scan_ms", SCAN_LIMIT.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::after_prefix;

    proptest! {
        #[test]
        fn a_prefix_is_a_range(
            prefix in vec(select(&[0_u8, 1, 254, 255][..]), 0..4),
            key in vec(select(&[0_u8, 1, 2, 254, 255][..]), 0..5),
        ) {
            let in_range = key >= prefix && after_prefix(&prefix).is_none_or(|end| key < end);
            prop_assert_eq!(in_range, key.starts_with(&prefix));
        }
    }
}
