//! Compiles the .proto files with protox (pure Rust), so that no protoc is needed.

use std::{env, error::Error, fs, path::PathBuf};

use prost::Message;

const FILES: [&str; 4] = [
    "quorate/v1/log.proto",
    "quorate/admin/v1/admin.proto",
    "quorate/copy/v1/copy.proto",
    "quorate/raft/v1/peer.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(FILES, ["proto"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    // Cargo's PROFILE only tells `debug` from `release`. OUT_DIR is PROFILE/build/PACKAGE/out.
    let build = out.ancestors().find(|dir| dir.ends_with("build"));
    let profile = build.and_then(|dir| dir.parent()?.file_name()?.to_str()).unwrap_or("unknown");
    println!("cargo:rustc-env=QUORATE_BUILT_WITH={profile}");
    // For gRPC reflection.
    fs::write(out.join("descriptor.bin"), descriptors.encode_to_vec())?;
    tonic_prost_build::configure()
        // `bytes` fields become reference-counted slices of the received message, without a copy.
        .bytes(".")
        .codec_path("crate::codec::Presized")
        .compile_fds(descriptors)?;
    Ok(())
}
