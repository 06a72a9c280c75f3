//! Compiles the stored format with protox (pure Rust), so that no protoc is needed.

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let files = ["quorate/archive/v1/archive.proto"];
    tonic_prost_build::configure()
        .build_client(false)
        .build_server(false)
        .bytes(".")
        .extern_path(".quorate.v1", "::quorate_proto::v1")
        .extern_path(".quorate.admin.v1", "::quorate_proto::admin::v1")
        .extern_path(".quorate.copy.v1", "::quorate_proto::copy::v1")
        .compile_fds(protox::compile(files, ["proto", "../proto/proto"])?)?;
    Ok(())
}
