//! Connects the Raft log and the reserve: a full disk makes the log give up its spare files, and a
//! log that can't allocate its next segment makes the disk count as full.

use std::sync::Arc;

use crate::{
    disk::reserve::{Reserve, Space},
    log_store::{LogSpace, Pressure},
};

/// Never ends.
pub(super) async fn run(log: LogSpace, reserve: Arc<Reserve>) {
    let mut pressure = Pressure::None;
    loop {
        reserve.next_check().await;
        pressure = match reserve.space() {
            Space::None => Pressure::Exhausted,
            Space::Low => Pressure::Full,
            // New spares would fill the disk again.
            Space::Enough if reserve.is_near() => pressure.min(Pressure::Eased),
            Space::Enough => Pressure::None,
        };
        log.adapt(pressure, reserve.bytes());
        reserve.set_log_space(log.left());
    }
}
