//! The repository that the generators write into.

use std::path::Path;

pub fn root() -> &'static Path {
    let generate = Path::new(env!("CARGO_MANIFEST_DIR"));
    generate.ancestors().nth(2).unwrap_or(generate)
}
