//! Tells the node where a prebuilt RocksDB is, so that it starts without `LD_LIBRARY_PATH`.
//!
//! Cargo doesn't pass linker arguments on to dependent packages, so the one in
//! `state-machine/build.rs` covers only the tests of that package.

use std::env;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-env-changed=ROCKSDB_LIB_DIR");
    if let Some(folder) = env::var_os("ROCKSDB_LIB_DIR") {
        println!("cargo:rustc-link-arg=-Wl,-rpath,{}", folder.display());
    }
}
