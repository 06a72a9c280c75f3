//! The binary `quorate`.

use tikv_jemallocator::Jemalloc;

/// As in the node (docs/adr/0014).
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

/// The node's settings of the allocator (`raft-node/src/allocator.rs`).
#[unsafe(export_name = "malloc_conf")]
#[used]
static SETTINGS: &u8 = &b"oversize_threshold:0,dirty_decay_ms:2000\0"[0];

fn main() -> std::process::ExitCode {
    let exit = quorate_cluster::run(std::env::args_os());
    quorate_kit::output::flush();
    exit.into()
}
