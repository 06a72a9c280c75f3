//! A mirror accepts cursors of its own. A worker that follows the writing site must not create one
//! there, or both sites would hand out the same records.

use std::{sync::Arc, time::Duration};

use quorate_proto::v1 as wire;

use crate::{
    call::Call,
    client::Client,
    consistency::Consistency,
    errors::{Error, ErrorKind, Result},
    runtime,
    transport::{Endpoint, Transport},
};

/// A silent node delays the start of a consumer by no more than this.
const DESCRIBE_WITHIN: Duration = Duration::from_secs(1);

impl Client {
    pub(crate) async fn send_claim(
        &self,
        log: &str,
        request: wire::ClaimRequest,
    ) -> Result<(wire::ClaimResponse, Endpoint)> {
        if !self.follows_sites() || request.create.is_none() {
            return self.call_leader(log, &request).await;
        }
        let attempt = |transport, to, timeout| claim(transport, to, request.clone(), timeout);
        self.call(Call::to_leader::<wire::ClaimRequest>(log), attempt).await
    }

    pub(crate) async fn send_set_cursor(
        &self,
        log: &str,
        request: wire::SetCursorRequest,
    ) -> Result<(wire::SetCursorResponse, Endpoint)> {
        if !self.follows_sites() {
            return self.call_leader(log, &request).await;
        }
        let attempt = |transport, to, timeout| set(transport, to, request.clone(), timeout);
        self.call(Call::to_leader::<wire::SetCursorRequest>(log), attempt).await
    }

    pub(crate) async fn send_commit(
        &self,
        log: &str,
        request: wire::CommitCursorRequest,
    ) -> Result<(wire::CommitCursorResponse, Endpoint)> {
        if !self.follows_sites() {
            return self.call_leader(log, &request).await;
        }
        let attempt = |transport, to, timeout| commit(transport, to, request.clone(), timeout);
        self.call(Call::to_leader::<wire::CommitCursorRequest>(log), attempt).await
    }

    /// A new cursor meets no refusal at a mirror, so a list with the endpoints of both sites has to
    /// be sorted before.
    pub(crate) async fn sort_if_mirrored(&self, log: &str) {
        let is_unsorted = || self.shared.sites.get().is_none() && self.pinned().is_none();
        let Some(sorting) = self.shared.sorting.as_ref().filter(|_| is_unsorted()) else { return };
        let client = self.with_timeout(self.timeout().min(DESCRIBE_WITHIN));
        // The claim reports any failure.
        let described = client.describe_log(log, &Consistency::eventual()).await;
        if described.is_ok_and(|(info, _)| !info.mirror.is_empty()) {
            while is_unsorted() && sorting.check(&self.shared) {
                runtime::sleep(super::CHECK_MOVE).await;
            }
        }
    }

    /// Waits, without a time limit, until one of the client's sites writes `log`. A client that has
    /// one site and doesn't [wait for a switch](crate::ClientBuilder::wait_for_switch) does not wait.
    ///
    /// # Errors
    /// [`LogRecreated`](ErrorKind::LogRecreated) after a
    /// [forced promotion](crate::ClientBuilder::follow_promotions).
    pub async fn await_writing_site(&self, log: &str) -> Result<()> {
        self.sort_if_mirrored(log).await;
        loop {
            match self.writing_site(log).await {
                Err(error) if error.is_retryable() => runtime::sleep(super::CHECK_MOVE).await,
                found => return found.map(drop),
            }
        }
    }
}

async fn claim(
    transport: Arc<dyn Transport>,
    to: Endpoint,
    request: wire::ClaimRequest,
    timeout: Duration,
) -> Result<wire::ClaimResponse> {
    let began = runtime::now();
    let left = || timeout.saturating_sub(began.elapsed());
    let if_present = wire::ClaimRequest { create: None, ..request.clone() };
    match transport.call(&to, if_present, timeout).await {
        Err(error) if error.kind() == ErrorKind::CursorNotFound => {}
        answer => return answer,
    }
    let log = request.log.clone();
    check_writes(&*transport, &to, &log, left()).await?;
    let claimed = transport.call(&to, request, left()).await?;
    // The site may have been sealed in between. The same attempt is then repeated at the other one.
    let checked = check_writes(&*transport, &to, &log, left()).await;
    checked.map(|()| claimed).map_err(|error| error.after_unknown(true, false))
}

async fn set(
    transport: Arc<dyn Transport>,
    to: Endpoint,
    request: wire::SetCursorRequest,
    timeout: Duration,
) -> Result<wire::SetCursorResponse> {
    let began = runtime::now();
    let log = request.log.clone();
    let answer = transport.call(&to, request, timeout).await?;
    let checked =
        check_writes(&*transport, &to, &log, timeout.saturating_sub(began.elapsed())).await;
    checked.map(|()| answer).map_err(|error| error.after_unknown(true, false))
}

async fn commit(
    transport: Arc<dyn Transport>,
    to: Endpoint,
    request: wire::CommitCursorRequest,
    timeout: Duration,
) -> Result<wire::CommitCursorResponse> {
    let began = runtime::now();
    let log = request.log.clone();
    let answer = transport.call(&to, request, timeout).await?;
    let checked =
        check_writes(&*transport, &to, &log, timeout.saturating_sub(began.elapsed())).await;
    checked.map(|()| answer).map_err(|error| error.after_unknown(true, false))
}

/// `leader` has just applied a change, so its own state is recent enough.
async fn check_writes(
    transport: &dyn Transport,
    leader: &Endpoint,
    log: &str,
    timeout: Duration,
) -> Result<()> {
    let consistency = Some(Consistency::eventual().to_wire());
    let request = wire::DescribeLogRequest { name: log.to_owned(), consistency };
    let answer = transport.call(leader, request, timeout).await?;
    let link = crate::logs::present(answer.log, "log")?.mirror;
    if link.is_empty() {
        return Ok(());
    }
    let message = format!("log {log:?} is a read-only copy here, through link {link:?}");
    Err(Error::of(ErrorKind::ReadOnly, message).at(leader.as_str()))
}
