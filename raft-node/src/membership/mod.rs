//! The identity of this node, how a cluster begins, and how its members change.
//!
//! - `identity`: the file that ties a data directory to one replica of one cluster, and the lock
//!   that ties it to one process.
//! - `start`: the number of each start, which distinguishes a disk from its copies.
//! - `second_copy`: replaces a damaged file of that number, or of the peers' disks.
//! - `bootstrap`: when a node creates the cluster.
//! - `place`: the id and members that a node got when it joined by name or was rebuilt.
//! - `founding`: keeps a node that has lost its disk from creating its cluster again.
//! - `remembered`: the current members, where they outlast the data directory.
//! - `given_up`: the old data of a node that is rebuilt.
//! - `caught_up`: when a replica counts, and when a node is safe to stop.
//! - `change`: which changes of the members are safe.
//! - `past`: all former members. A removed node can't come back.
pub mod bootstrap;
pub mod caught_up;
pub mod change;
pub mod founding;
pub mod given_up;
pub mod identity;
pub mod past;
pub mod place;
pub mod remembered;
pub(crate) mod second_copy;
pub mod start;
