//! Creating, describing, changing and deleting logs.

use pyo3::prelude::*;
use quorate_client::{
    Consistency, Level, LogOptions, RetentionChange,
    table::{TableLimitsChange, TableOptions},
};

use super::{Client, default_level};
use crate::{
    arguments::{self, Limits, Number, ReadLevel, consistency, plain},
    pending::Pending,
    session::Session,
    table::{self, RowLimits},
};

/// A client's calls that manage logs and tables.
#[pyclass(frozen, module = "quorate._native")]
pub struct Logs(Py<Client>);

impl Logs {
    fn client(&self) -> &Client {
        self.0.get()
    }
}

#[pymethods]
impl Logs {
    #[new]
    fn new(client: Py<Client>) -> Self {
        Self(client)
    }

    fn create_log(
        &self,
        py: Python<'_>,
        name: String,
        if_absent: bool,
        level: Option<ReadLevel>,
        retention: Option<Limits>,
    ) -> PyResult<Pending> {
        let options = LogOptions {
            if_absent,
            read_level: level.map_or(Level::OfLog, |level| level.0),
            retention: None,
        };
        let policy = retention.map(|limits| limits.0);
        self.client().call(py, |client| async move {
            client.create_log_with_policy(&name, &options, policy.as_ref()).await
        })
    }

    fn create_table(
        &self,
        py: Python<'_>,
        name: String,
        if_absent: bool,
        level: Option<ReadLevel>,
        retention: Option<Limits>,
        limits: Option<RowLimits>,
        default_ttl: Option<table::Ttl>,
    ) -> PyResult<Pending> {
        let options = TableOptions {
            if_absent,
            read_level: level.map_or(Level::OfLog, |level| level.0),
            retention: retention.map(|limits| limits.0),
            limits: limits.map(|limits| limits.0).unwrap_or_default(),
        };
        self.client().call(py, |client| async move {
            match default_ttl.and_then(table::Ttl::finite) {
                Some(ttl) => client.create_table_with_ttl(&name, &options, ttl).await,
                None => client.create_table(&name, &options).await,
            }
        })
    }

    fn set_default_ttl(
        &self,
        py: Python<'_>,
        name: String,
        ttl: Option<table::Ttl>,
        incarnation: Option<Number>,
    ) -> PyResult<Pending> {
        let ttl = ttl.and_then(table::Ttl::finite);
        self.client().call(py, |client| async move {
            client.set_default_ttl(&name, ttl, plain(incarnation)).await
        })
    }

    fn set_table_limits(
        &self,
        py: Python<'_>,
        name: String,
        limits: Option<RowLimits>,
        unset: Vec<String>,
        incarnation: Option<Number>,
    ) -> PyResult<Pending> {
        let change = TableLimitsChange {
            set: limits.map(|limits| limits.0).unwrap_or_default(),
            default_ttl: None,
            unset: arguments::unset(&unset)?,
            revive: false,
        };
        self.client().call(py, |client| async move {
            client.change_table_limits(&name, &change, plain(incarnation)).await
        })
    }

    fn describe_log(
        &self,
        py: Python<'_>,
        name: String,
        session: Option<&Bound<'_, Session>>,
        level: Option<ReadLevel>,
        at_least: Option<&Bound<'_, PyAny>>,
        bookmark: Option<&str>,
        on_unmet: &str,
    ) -> PyResult<Pending> {
        let consistency = consistency(level, default_level(session), at_least, bookmark, on_unmet)?;
        let session = session.map(|session| session.get().sdk().cloned()).transpose()?;
        self.client().call(py, |client| async move {
            match session {
                Some(session) => session.describe_log(&name, &consistency).await,
                None => client.describe_log(&name, &consistency).await,
            }
        })
    }

    /// One page.
    fn list_logs(&self, py: Python<'_>, prefix: String, page: Option<String>) -> PyResult<Pending> {
        self.client().call(py, |client| async move {
            client.list_logs(&prefix, 0, page.as_deref(), &Consistency::linearizable()).await
        })
    }

    /// One page, and the groups that are missing so far.
    fn list_available_logs(
        &self,
        py: Python<'_>,
        prefix: String,
        page: Option<String>,
    ) -> PyResult<Pending> {
        self.client().call(py, |client| async move {
            let newest = Consistency::linearizable();
            client.list_available_logs(&prefix, 0, page.as_deref(), &newest).await
        })
    }

    fn trim_log(
        &self,
        py: Python<'_>,
        name: String,
        before_offset: Number,
        incarnation: Option<Number>,
    ) -> PyResult<Pending> {
        self.client().call(py, |client| async move {
            client.trim_log(&name, before_offset.0, plain(incarnation)).await
        })
    }

    fn delete_log(
        &self,
        py: Python<'_>,
        name: String,
        incarnation: Option<Number>,
    ) -> PyResult<Pending> {
        self.client()
            .call(py, |client| async move { client.delete_log(&name, plain(incarnation)).await })
    }

    fn fence(
        &self,
        py: Python<'_>,
        log: String,
        min_epoch: Option<Number>,
        incarnation: Option<Number>,
    ) -> PyResult<Pending> {
        self.client().call(py, |client| async move {
            client.fence(&log, plain(min_epoch), plain(incarnation)).await
        })
    }

    fn set_read_level(
        &self,
        py: Python<'_>,
        name: String,
        level: Option<ReadLevel>,
        incarnation: Option<Number>,
    ) -> PyResult<Pending> {
        let level = level.map_or(Level::OfLog, |level| level.0);
        self.client().call(py, |client| async move {
            client.set_read_level(&name, level, plain(incarnation)).await
        })
    }

    /// `dry_run`: reports what would be trimmed, and changes nothing.
    fn set_retention(
        &self,
        py: Python<'_>,
        name: String,
        retention: Option<Limits>,
        unset: Vec<String>,
        incarnation: Option<Number>,
        dry_run: bool,
    ) -> PyResult<Pending> {
        let change = match retention {
            None if unset.is_empty() => RetentionChange::remove_all(),
            _ => RetentionChange {
                set: retention.map(|limits| limits.0).unwrap_or_default(),
                unset: arguments::unset(&unset)?,
            },
        };
        self.client().call(py, move |client| async move {
            if dry_run {
                let preview = client.preview_retention_change(&name, &change).await;
                return preview.map(|preview| preview.retained);
            }
            client.change_retention(&name, &change, plain(incarnation)).await
        })
    }
}
