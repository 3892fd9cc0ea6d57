//! The front end is embedded, and cargo must notice a new build of it.

fn main() {
    println!("cargo::rerun-if-changed=pages");
}
