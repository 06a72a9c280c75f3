//! The client against scripted nodes on 127.0.0.1. They behave like real ones, except for the
//! faults that a test asks for.

#![allow(clippy::result_large_err, reason = "errors here are the wire's, passed on as they are")]
#![allow(clippy::large_enum_variant, reason = "a handful live at a time")]

mod ages;
mod bookmarks;
mod breaker;
mod calls;
mod cluster;
mod done;
mod fake;
mod following;
mod forgotten;
mod lanes;
mod largest;
mod level_check;
mod producer;
mod reads;
mod replicas;
mod routes;
mod service;
mod session;
mod shared_producer;
mod shared_tails;
mod silent_leader;
mod slow;
mod state;
mod tables;
mod waiting;
