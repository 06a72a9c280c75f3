//! Gives RocksDB hardware checksums where `.cargo/cxx` doesn't compile it: in `cargo install`, and
//! when a prebuilt library is linked.
//!
//! RocksDB chooses its CRC-32C at compile time, and cargo offers no way to pass flags to the build of
//! a dependency. So this compiles that one file again, for SSE 4.2. The linker takes it first, and
//! then has no reason to take the slow one out of RocksDB's archive. A shared library calls
//! ours too, because the dynamic linker looks in the program first.
#![expect(clippy::disallowed_methods, reason = "the rule is for code that replicas run")]

use std::{env, path::Path};

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-env-changed=CXX");
    let package = env::var_os("DEP_ROCKSDB_CARGO_MANIFEST_DIR");
    let package = package.expect("librocksdb-sys tells its dependents where its sources are");
    let is = |name: &str, value: &str| env::var(name).is_ok_and(|set| set == value);
    println!("cargo:rerun-if-env-changed=ROCKSDB_LIB_DIR");
    let prebuilt = env::var_os("ROCKSDB_LIB_DIR");
    if let Some(folder) = &prebuilt {
        println!("cargo:rustc-link-arg=-Wl,-rpath,{}", folder.display());
    }
    // `.cargo/cxx` passes the flags itself, and puts the file into one object with others.
    let wrapped = env::var_os("CXX").is_some_and(|cxx| Path::new(&cxx).ends_with(".cargo/cxx"));
    let x86_linux = is("CARGO_CFG_TARGET_ARCH", "x86_64") && is("CARGO_CFG_TARGET_OS", "linux");
    if (wrapped && prebuilt.is_none()) || !x86_linux {
        return;
    }
    let sources = Path::new(&package).join("rocksdb");
    cc::Build::new()
        .cpp(true)
        // librocksdb-sys decides how the C++ library is linked.
        .cpp_link_stdlib(None)
        .std("c++20")
        .flags(["-msse4.2", "-mpclmul"])
        .opt_level(3)
        .warnings(false)
        .define("NDEBUG", "1")
        .define("OS_LINUX", None)
        .define("ROCKSDB_PLATFORM_POSIX", None)
        .includes([&sources, &sources.join("include")])
        .file(sources.join("util/crc32c.cc"))
        .link_lib_modifier("+whole-archive")
        .compile("quorate_crc32c");
}
