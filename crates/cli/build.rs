//! Sets how many of this package's tests run at once.
//!
//! They follow labs in real time and mostly wait, so one test for each core leaves the machine idle. Cargo passes the
//! variable on to this package's test programs alone; `.cargo/config.toml` would also slow down those that only compute.

const TESTS_PER_CORE: usize = 4;

fn main() {
    println!("cargo::rerun-if-env-changed=RUST_TEST_THREADS");
    if std::env::var_os("RUST_TEST_THREADS").is_none() {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let threads = cores * TESTS_PER_CORE;
        println!("cargo::rustc-env=RUST_TEST_THREADS={threads}");
    }
}
