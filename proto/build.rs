//! Compiles the .proto files with protox (pure Rust), so that no protoc is needed.

#[path = "build_rpcs.rs"]
mod rpcs;
#[path = "build_shapes.rs"]
mod shapes;

use std::{collections::BTreeSet, env, error::Error, fs, path::PathBuf};

use prost::Message;

const FILES: [&str; 5] = [
    "quorate/v1/log.proto",
    "quorate/v1/topic.proto",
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
    fs::write(out.join("shapes.rs"), shapes::generate(&descriptors))?;
    fs::write(out.join("rpcs.rs"), rpcs::generate(&descriptors))?;
    tonic_prost_build::configure()
        // `bytes` fields become reference-counted slices of the received message, without a copy.
        .bytes(".")
        // These are large, and would enlarge every small read.
        .boxed(".quorate.v1.TaggedRead.call")
        .boxed(".quorate.v1.ReadAnswer.result.call")
        .codec_path("crate::codec::Presized")
        .compile_fds(descriptors)?;
    let packages = FILES.map(|file| file.rsplit_once('/').expect("it is in a folder").0);
    for package in BTreeSet::from(packages) {
        let generated = out.join(format!("{}.rs", package.replace('/', ".")));
        fs::write(&generated, choose_codecs(&fs::read_to_string(&generated)?))?;
    }
    Ok(())
}

/// Routes the unary RPCs through `src/unary.rs`, and gives the servers the codec that checks
/// requests. The generator has no option for either.
fn choose_codecs(generated: &str) -> String {
    // Each RPC has this line once in the client and once in the server, before its call.
    const CODEC: &str = "let codec = crate::codec::Presized::default();";
    const CLIENT_CALL: &str = "self.inner.unary(req, path, codec)";
    const SERVER_CALL: &str = "grpc.unary(method, req)";
    const ANY_SERVER: &str = "tonic::server::Grpc::new(codec)";

    assert!(generated.contains(CODEC), "the generator writes other text than expected");
    let mut pieces = generated.split(CODEC);
    let mut code = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        if piece.contains(SERVER_CALL) {
            code += "let (method, codec) = crate::unary::handler(method);";
        } else if piece.contains(ANY_SERVER) {
            code += "let codec = crate::codec::Checking::default();";
        } else if !piece.contains(CLIENT_CALL) {
            code += CODEC;
        }
        code += &piece.replace(CLIENT_CALL, "crate::unary::call(&mut self.inner, req, path)");
    }
    code
}
