//! The tests of the SDK.
//!
//! They are one program, because linking takes longer than most of them do.

mod sdk;
