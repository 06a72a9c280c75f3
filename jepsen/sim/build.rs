//! Tells the simulation and its tests where a prebuilt RocksDB is, as `raft-node/build.rs` tells the
//! node. They open no RocksDB, but are linked with it.

use std::env;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-env-changed=ROCKSDB_LIB_DIR");
    if let Some(folder) = env::var_os("ROCKSDB_LIB_DIR") {
        println!("cargo:rustc-link-arg=-Wl,-rpath,{}", folder.display());
    }
}
