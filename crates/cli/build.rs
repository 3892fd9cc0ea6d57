//! Settings of this package alone.

fn main() {
    start_all_tests_at_once();
    // The commands' futures are on the main thread's stack, which has 1 MiB on Windows, and 8 MiB where they are tested.
    if std::env::var("CARGO_CFG_TARGET_ENV").is_ok_and(|name| name == "msvc") {
        println!("cargo::rustc-link-arg-bins=/STACK:{}", 8 << 20);
    }
}

/// The tests with a lab mostly wait, and `tests/it/queue.rs` limits them.
///
/// Cargo passes the variable on to this package's test programs alone. In `.cargo/config.toml` it would also reach those
/// that only compute, and slow them down.
fn start_all_tests_at_once() {
    println!("cargo::rerun-if-env-changed=RUST_TEST_THREADS");
    if std::env::var_os("RUST_TEST_THREADS").is_none() {
        println!("cargo::rustc-env=RUST_TEST_THREADS=64");
    }
}
