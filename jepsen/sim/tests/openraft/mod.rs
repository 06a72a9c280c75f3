//! Safety properties that some versions of openraft lack, each tested with openraft alone: three nodes
//! in one thread, a store and a network in memory, no code of Quorate.

mod cluster;
mod leader_restore;
mod lease_after_restart;
mod network;
mod old_answer;
mod store;
