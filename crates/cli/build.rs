//! Starts all of this package's tests at once. Those with a lab mostly wait, and `tests/it/queue.rs` limits them.
//!
//! Cargo passes the variable on to this package's test programs alone. In `.cargo/config.toml` it would also reach those
//! that only compute, and slow them down.

fn main() {
    println!("cargo::rerun-if-env-changed=RUST_TEST_THREADS");
    if std::env::var_os("RUST_TEST_THREADS").is_none() {
        println!("cargo::rustc-env=RUST_TEST_THREADS=64");
    }
}
