//! The waiting retries of a shared cursor, once they are too many for its row (docs/adr/0046).
//!
//! They are then listed in *pages*, each for a fixed range of offsets, and an index finds the pages by due time.
//! The cursor's row shows a listed record as done, and [`Retries::hold_back`] keeps its position at the first one.
//!
//! A claim moves due records into the row. They stay listed until they are acknowledged, with the time at which to
//! check them again. So a copy that has newer pages than its row may repeat a record, but never loses one.
//!
//! - `pages`: the stored rows.
//! - `exchange`: moving records between the row and the pages.
//! - `copy`: pages in copies of logs.
//! - `count`: the numbers of running and delayed jobs.

pub(crate) mod copy;
pub(crate) mod count;
mod exchange;
mod pages;

#[cfg(test)]
pub(crate) use self::pages::Totals;
pub(crate) use self::{
    exchange::{before_claim, is_waiting, load, page_out},
    pages::remove,
};
