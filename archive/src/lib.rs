//! The format of archives.
