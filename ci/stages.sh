# The stages of ci/test.sh; sourced, not run. Stage NAME is the function stage_NAME.
# shellcheck shell=bash
#
# The stages `build*` compile first, so little is compiled while tests that depend on time run. A check
# that this machine can't run calls `skipped`. A download that fails is a failure.

# shellcheck source=ci/rust-tests.sh
source "$ROOT/ci/rust-tests.sh"

# The quickest failure first.
LINTS=(format shell-lints workflows licences python-lints go-lints typescript-lints rust-lints)
SHORT=(build rust faults simulation)
# What CI runs in addition to the lints and the short tier.
CI_EXTRAS=(scripts alerts build-sdks sdk-units conformance)
WIDE=(build-wide wide-rust build-sdks go python typescript kafka manual released faults-in-service)
LONG=(rustdoc benchmarks cross sdk-faults kafka-faults kafka-clients browser packages ssh
  basic-faults installed archive sites topics recovery half-alive swarm soak
  long-installed long-archive long-sites long-scale long-simulation mutants upgrades kubernetes dist install)
ON_REQUEST=(repeat)
# If one of these fails, the run ends.
BLOCKING=(format build build-wide)
# These lanes run side by side. The first two mostly wait, and the simulation takes the processor time that they leave.
LANES=('faults faults-in-service manual kafka' 'sdk-units conformance go python typescript released' simulation)

# Skips that a bare machine can't avoid: Debian has no package of these programs.
DECLARED_SKIPS=(actionlint cargo-deny)

# The end-to-end tests of the benchmarks, which are in the long tier.
BENCHMARKS='(binary_id(quorate-cluster::cli) & test(/^benchmarks::/))'

# Earlier versions let several conditional creations of one object succeed.
SEAWEEDFS_VERSION=4.18

# The commit of the last release, with which this version must run in one cluster.
LAST_RELEASE=104104aa

# with_programs COMMAND...: runs a script on the programs that the tests are built with.
with_programs() {
  build_tests
  QUORATE_BIN_DIR=$BIN_DIR timeout -k 10 3600 "$@"
}

# in_memory COMMAND...: keeps its temporary folders in memory, if programs may be started from there.
in_memory() {
  local folder=${QUORATE_TEST_MEMORY_DIR:-}
  if [[ -n $folder && $(findmnt --noheadings --output OPTIONS --target "$folder") != *noexec* ]]; then
    TMPDIR=$folder "$@"
  else
    "$@"
  fi
}

# Without it, the tests that shift clocks report their skips.
need_faketime() { apt_install faketime:faketime || warn "tests of clocks need faketime"; }

# A crate with tests/main.rs has one test program, so a file that it doesn't name would never run.
all_tests_are_modules() {
  local main file
  while read -r main; do
    for file in "${main%/*}"/*.rs "${main%/*}"/*/mod.rs; do
      [[ -e $file && $file != "$main" ]] || continue
      grep -qx "mod $(basename "${file%/mod.rs}" .rs);" "$main" ||
        grep -qx "name = \"$(basename "$file" .rs)\"" "${main%/*}/../Cargo.toml" || die "$main does not name $file"
    done
  done < <(find . -name target -prune -o -name node_modules -prune -o -path '*/tests/main.rs' -print)
}

# ---- the lints ----------------------------------------------------------------------------------

stage_format() {
  # A toolchain of rustup's minimal profile lacks rustfmt.
  cargo fmt --version >/dev/null 2>&1 || rustup component add rustfmt
  cargo fmt --all --check
  all_tests_are_modules
}

stage_shell_lints() {
  if apt_install shellcheck:shellcheck; then
    shellcheck --external-sources .ci/run .ci/*.sh ci/{lanes,licences,released,rust-tests}.sh ci/test-deps/check.sh \
      deploy/package.sh deploy/packages/kubernetes.sh deploy/systemd/quorate-unit client/python/wheels.sh \
      ci/tests/*.sh cluster/{prebuilt,promises,test}.sh {ci,cluster}/observe/{,page/}check.sh local/*.sh \
      .cargo/rustc-quick
  else
    skipped shellcheck 'it is not installed (Debian: shellcheck)'
  fi
}

stage_workflows() {
  use_tool actionlint || { skipped actionlint "it is not installed, and $WHY_NOT_PREBUILT"; return; }
  actionlint .github/workflows/*.yml
  good "the workflows are valid"
}

stage_licences() { ci/licences.sh; }

stage_python_lints() { client/python/lint.sh; }

stage_go_lints() { client/go/check.sh --lint; }

stage_typescript_lints() { client/typescript/check.sh --lint; }

# Clippy runs inside the build of the tests (.cargo/rustc-quick).
stage_rust_lints() {
  ci/test-deps/check.sh
  build_tests
  no_warnings workspace build "${SHORT_BUILD[@]}"
  client/python/check.sh --lint
}

# ---- the short tier -----------------------------------------------------------------------------

stage_build() { build_tests; }

need_test_tools() {
  apt_install ip:iproute2 nft:nftables iptables:iptables ||
    warn "tests of network faults need iproute2, nftables and iptables"
  apt_install kcat:kcat || warn "tests of stored Kafka topics need kcat"
  need_faketime
}

stage_rust() {
  need_test_tools
  if ((${#cargo_arguments[@]})); then
    run_filtered "${cargo_arguments[@]}"
    return
  fi
  build_tests
  local code=0
  run_tests "$(short_tier)" --workspace --exclude quorate-bench --tests || code=$?
  workspace test --exclude quorate-bench --no-fail-fast --doc || code=$?
  return "$code"
}

# The plan reports its own skips, so no exit code is excused.
stage_faults() { with_programs jepsen/run.sh ci; }

# Its time is simulated, so it can yield to every other test.
stage_simulation() { nice -n 19 jepsen/sim.sh ci; }

# ---- what CI adds -------------------------------------------------------------------------------

stage_scripts() {
  local script
  for script in ci/tests/*.sh; do [[ ! -x $script ]] || "$script"; done
}

stage_alerts() { ci/observe/check.sh --optional; }

# -race lets Go reuse the packages that its lints have compiled.
stage_build_sdks() {
  client/python/check.sh --build
  PATH=$PATH:/usr/local/go/bin
  # The stages that need Go report it if it is missing.
  command -v go >/dev/null || return 0
  go -C client/go build -race ./...
  go -C client/conformance/kafka build -o /dev/null .
}

stage_sdk_units() {
  local sdk
  for sdk in go python typescript; do in_memory "client/$sdk/check.sh" --without-nodes; done
}

# The scenarios need the Python binding and the compiled TypeScript client.
build_sdks() {
  client/python/check.sh --build
  if command -v npm >/dev/null; then
    (cd client/typescript && npm ci --ignore-scripts --no-audit --no-fund && npm run --silent build)
  fi
}

stage_conformance() {
  passed sdk-units || build_sdks
  GOFLAGS="${GOFLAGS:-} -race" in_memory with_programs client/conformance/check.sh
}

# ---- the wide tier ------------------------------------------------------------------------------

# Builds and lints what the short tier leaves out.
stage_build_wide() {
  build_tests
  local rest=(--bins --tests --examples --bench '*')
  with_progress workspace build "${rest[@]}"
  no_warnings workspace build "${rest[@]}"
  with_progress some_packages test --no-run -p quorate-jepsen --lib
  no_warnings some_packages test --no-run -p quorate-jepsen --lib
  bench/kafka/check.sh
  services/kafka/clients/check.sh --lint
}

stage_wide_rust() {
  need_test_tools
  with_progress workspace build --bins --example conformance
  local code=0
  run_tests "package(quorate-bench) | (all() - ($(short_tier)) - $BENCHMARKS)" --workspace --tests || code=$?
  run_tests 'all()' -p quorate-test-deps -p quorate-jepsen --lib || code=$?
  return "$code"
}

stage_go() { in_memory with_programs client/go/check.sh; }

stage_python() { in_memory with_programs client/python/check.sh; }

stage_typescript() { in_memory with_programs client/typescript/check.sh; }

stage_kafka() {
  GOFLAGS="${GOFLAGS:-} -race" in_memory with_programs services/kafka/clients/check.sh --against quorate kcat franz-go
}

has_manual_tools() {
  apt_install python3:python3 curl:curl openssl:openssl kcat:kcat && return 0
  skipped manual "it needs python3, curl, openssl and kcat"
  return 1
}

stage_manual() {
  has_manual_tools || return 0
  in_memory with_programs ci/manual.py
}

stage_released() {
  has_manual_tools || return 0
  in_memory with_programs ci/released.sh "$LAST_RELEASE"
}

stage_faults_in_service() { with_programs jepsen/run.sh ci --in-service; }

# ---- the long tier ------------------------------------------------------------------------------

# fault_suite ARGUMENTS...: its exit code 254 means that a fault is impossible here, or that the arguments are wrong.
fault_suite() {
  QUORATE_BIN_DIR=$BIN_DIR timeout -k 10 7200 jepsen/run.sh "$@" || {
    local code=$?
    ((code == 254)) || return "$code"
    skipped faults "this machine can't inject all faults: see jepsen/run.sh doctor"
  }
}

stage_rustdoc() {
  first_build
  # Module documentation is for the module's developers, so it may link to private items.
  RUSTDOCFLAGS="${RUSTDOCFLAGS:-} -D warnings -A rustdoc::private_intra_doc_links" workspace doc --no-deps --quiet
}

stage_benchmarks() {
  bench/kafka/check.sh --test
  with_progress workspace build --bins
  workspace test --no-fail-fast --test cli benchmarks::
}

stage_cross() { client/go/check.sh --cross; }

stage_sdk_faults() {
  build_sdks
  with_programs client/conformance/check.sh --faults
}

stage_kafka_clients() {
  build_sdks
  with_programs services/kafka/clients/check.sh
  with_programs services/kafka/clients/check.sh --next-to "$LAST_RELEASE"
  with_programs services/kafka/clients/check.sh --own-suites
  local accepted=$TARGET_DIR/accepted-batches
  QUORATE_FUZZ_CASES=200000 QUORATE_FUZZ_ACCEPTED=$accepted run_tests 'test(mutations::)' --workspace --test all
  services/kafka/clients/check.sh --decode "$accepted"
  rm "$accepted"
}

stage_kafka_faults() {
  with_programs jepsen/kafka.sh
  with_programs jepsen/kafka.sh --next-to "$LAST_RELEASE"
}

stage_browser() {
  with_programs ci/observe/page/check.sh --install --optional
  with_programs client/typescript/check.sh --browser
}

# The script exits with 77 after it has reported a skip.
check_packages() { "$@" deploy/packages/check.sh --full || (($? == 77)); }

stage_packages() {
  # Only the build does without prebuilt packages: the check needs one for the Compose file.
  (use_static_rocksdb && build_tests)
  check_packages env QUORATE_BIN_DIR="$BIN_DIR" timeout -k 10 3600
}

stage_ssh() {
  apt_install sshd:openssh-server ip:iproute2 nft:nftables ||
    { skipped ssh "the tests need root and openssh-server"; return; }
  use_static_rocksdb
  build_tests --features quorate-raft-node/planted,quorate-jepsen/ssh-hosts
  no_warnings workspace build --features quorate-raft-node/planted,quorate-jepsen/ssh-hosts --test ssh
  workspace test --features quorate-raft-node/planted,quorate-jepsen/ssh-hosts --test ssh -- --test-threads 2
}

stage_basic_faults() {
  build_tests
  fault_suite ci --basic
}

stage_installed() {
  build_tests
  fault_suite installed --actions all
}

stage_archive() {
  build_tests
  fault_suite archive --scenarios rewind,deposed-leader
}

stage_sites() {
  build_tests
  fault_suite sites --faults cut,kill-nodes,killed-switch,drained-switch,outbox,max-loss
}

stage_topics() {
  build_tests
  fault_suite test --plan jepsen/scenarios/topics.json
}

stage_recovery() {
  build_tests
  fault_suite test --plan jepsen/scenarios/recovery.json
}

stage_half_alive() {
  build_tests
  local nodes plan=(--schedule jepsen/scenarios/half-alive.json --install secured --groups 2 --rate 30 --time-limit 30)
  for nodes in 3 5; do
    fault_suite test "${plan[@]}" --nodes "$nodes"
    fault_suite test "${plan[@]}" --nodes "$nodes" --placement
  done
}

stage_swarm() {
  build_tests
  fault_suite swarm --time-limit 3600 --parallel "$(nproc)"
}

# The load alone takes two hours. It needs no faults, so no exit code is excused.
stage_soak() {
  build_tests
  QUORATE_BIN_DIR=$BIN_DIR timeout -k 10 9000 jepsen/run.sh test --plan jepsen/scenarios/soak.json --name soak
}

stage_long_installed() {
  build_tests
  fault_suite installed --rounds 100 --parallel "$(nproc)"
}

stage_long_archive() {
  build_tests
  # Enough rounds for the archive to get an index.
  fault_suite archive --passes 15 --restores 50
  # With the archiver's default interval, these measure the recovery points in docs/recovery/backup.md.
  fault_suite archive --scenarios all-disks,follower,lagging-follower,leader --every-ms 5000
  local peer=$TARGET_DIR/peers/seaweedfs-$SEAWEEDFS_VERSION
  if [[ ! -x $peer/bin/weed ]]; then
    command -v micromamba >/dev/null || { skipped s3 "installing SeaweedFS needs micromamba"; return; }
    micromamba create --yes --quiet --prefix "$peer" --override-channels --channel conda-forge \
      "seaweedfs=$SEAWEEDFS_VERSION"
  fi
  fault_suite archive --weed "$peer/bin/weed" --scenarios rewind,deposed-leader --passes 2 --restores 12
}

stage_long_sites() {
  build_tests
  fault_suite sites --rounds 3
  fault_suite sites --rounds 2 --chain
}

stage_long_scale() {
  build_tests
  fault_suite scale --rounds 2
  local program
  program=$(client/conformance/released/build.sh "$LAST_RELEASE")
  fault_suite scale --sdk "$program"
}

stage_long_simulation() {
  jepsen/sim.sh meta --from "$QUORATE_SEED" --seeds 20
  jepsen/sim.sh run --from "$QUORATE_SEED" --seeds 2000 --keep-going
  jepsen/sim.sh run --theme placement --from "$QUORATE_SEED" --seeds 1000 --keep-going
  jepsen/sim.sh run --theme hung-disks --from "$QUORATE_SEED" --seeds 200 --keep-going
  jepsen/sim.sh run --theme half-alive --from "$QUORATE_SEED" --seeds 200 --keep-going
  jepsen/sim.sh run --theme flaky-links --from "$QUORATE_SEED" --seeds 200 --keep-going
}

stage_mutants() {
  jepsen/sim.sh mutants --from "$QUORATE_SEED" --seeds 1500
  build_tests
  with_progress workspace build --features quorate-raft-node/planted,quorate-cluster/planted \
    --bin quorate-node-planted --bin quorate-planted --example conformance
  fault_suite mutants
  damage_mutant snapshot_not_verified a_damaged_snapshot_is_never_installed
  damage_mutant check_skips_batches a_damaged_snapshot_is_never_installed
  damage_mutant repair_not_stored three_replicas_with_damaged_segments_end_up_whole
  damage_mutant replacement_not_replayed a_lone_node_rebuilds_its_state_from_its_raft_log
  quickstart_mutant stale_leader_read 'did not refuse a linearizable read'
  quickstart_mutant ack_on_send 'should have the acknowledged record'
  quickstart_mutant no_leadership_confirmation 'did not refuse a read with a bound'
  quickstart_mutant ignore_fence 'the old writer was not refused'
}

# quickstart_mutant FAULT MESSAGE: with this fault in the nodes, the quickstart fails with this message.
quickstart_mutant() (
  work=$(mktemp -d)
  export QUORATE_BIN_DIR=$work QUORATE_RUN_DIR=$work/run QUORATE_BASE_PORT=11501
  trap 'cluster/down.sh >/dev/null; rm -rf "$work"' EXIT
  cp "$BIN_DIR/quorate-node-planted" "$work/quorate-node"
  ln -s "$BIN_DIR/quorate" "$work/quorate"
  if QUORATE_PLANTED=$1 cluster/quickstart.sh >"$work/output" 2>&1 || ! grep -qF "$2" "$work/output"; then
    cat "$work/output"
    die "the quickstart does not find the planted fault $1"
  fi
  good "the quickstart finds $1"
)

# damage_mutant FAULT TEST: the test passes with the planted node, unless that has this fault.
damage_mutant() {
  QUORATE_PLANTED='' workspace test --test all -- "service::damage::$2"
  if QUORATE_PLANTED=$1 workspace test --test all -- "service::damage::$2" >/dev/null 2>&1; then
    warn "$2 does not find the planted fault $1"
    return 1
  fi
}

stage_upgrades() { with_programs jepsen/upgrade.sh "$LAST_RELEASE"; }

stage_kubernetes() { with_programs deploy/packages/kubernetes.sh; }

# The programs of the packages, under faults and as packages.
stage_dist() {
  (use_plain_build && deploy/package.sh --fast tarball)
  build_tests
  QUORATE_NODE_BIN=$TARGET_DIR/dist/quorate-node fault_suite ci
  check_packages env QUORATE_BIN_DIR="$TARGET_DIR/dist"
}

# The command in docs/operating/installing.md, on the last commit. It reads none of the repository's configuration.
stage_install() {
  local work
  work=$(mktemp -d)
  # shellcheck disable=SC2064  # the variable is local
  trap "QUORATE_RUN_DIR='$work/run' '$ROOT/cluster/down.sh' >/dev/null; rm -rf '$work'" EXIT
  (cd "$work" && use_plain_build && unset CARGO_TARGET_DIR &&
    with_progress cargo install --locked --git "file://$ROOT" --root "$work" quorate-raft-node quorate-cluster quorate-bench)
  QUORATE_BIN_DIR=$work/bin QUORATE_RUN_DIR=$work/run QUORATE_BASE_PORT=11501 cluster/quickstart.sh
  [[ $(uname -m) != x86_64 ]] || grep -qa crc32c_3way "$work/bin/quorate-node" ||
    die "RocksDB computes its checksums in software"
  with_programs client/python/check.sh --install
}

# ---- on request ---------------------------------------------------------------------------------

# Looks for tests of real nodes that fail only sometimes: repeats them while each core has a busy loop.
stage_repeat() {
  with_progress workspace build --bins --tests --example conformance
  local round core loops=() failures=0
  for ((core = 0; core < $(nproc); core++)); do
    timeout 6h sh -c 'while :; do :; done' &
    loops+=($!)
  done
  # shellcheck disable=SC2064  # the variable is local
  trap "kill ${loops[*]}" EXIT
  for ((round = 1; round <= ${QUORATE_REPEAT:-20}; round++)); do
    title "Round $round"
    QUORATE_SEED=$((QUORATE_SEED + round)) run_tests "all() - $BENCHMARKS" --workspace --test all --test cli ||
      failures=$((failures + 1))
  done
  ((failures == 0)) || die "$failures rounds failed"
}
