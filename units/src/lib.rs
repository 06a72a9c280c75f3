//! The parsers of durations, sizes and times, for command lines, HTTP and settings.
//!
//! | module | reads |
//! |---|---|
//! | [`duration`] | `250ms`, `1h 30m`, `7 days` |
//! | [`size`] | `64KiB`, `1.5GB`, `10Gi` |
//! | [`moment`] | `10m ago`, Unix times, and whatever `calendar` reads |
//! | `calendar` | dates and times of day: `yesterday 14:30`, the output of `date` |
//! | `decimal` | the numbers in durations and sizes |
//!
//! Each parser accepts what Quorate prints. A text with several meanings is refused.
//! Nothing here reads a clock.

mod calendar;
mod decimal;
pub mod duration;
pub mod moment;
pub mod size;
