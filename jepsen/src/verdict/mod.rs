//! The verdict on a run ([`results`]), from its history and its [`timeline`].

pub mod coverage;
pub mod level;
pub mod lines;
pub mod results;
pub mod sides;
pub mod timeline;
