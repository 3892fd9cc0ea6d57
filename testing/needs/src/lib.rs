//! An attribute for tests that run other programs. Rust's test harness cannot skip a test once it runs, so the decision
//! is made at compile time.

use proc_macro::TokenStream;

/// `#[needs(kubectl, helm)]` above `#[test]` ignores the test if one of the programs is missing, and names it as the reason.
///
/// `linux` stands for that kernel with GNU's tools. With `CI=true` nothing is ignored on Linux, so the test fails.
#[proc_macro_attribute]
pub fn needs(programs: TokenStream, test: TokenStream) -> TokenStream {
    let programs = programs.to_string();
    let mut programs = Vec::from_iter(programs.split(',').map(str::trim));
    let has = |list: &str, program: &str| list.split(' ').any(|listed| listed == program);
    if let Some(unknown) = programs.iter().find(|p| !has(env!("NEEDS_KNOWN"), p)) {
        panic!("add {unknown:?} to PROGRAMS in testing/needs/build.rs, and its package to .ci/run");
    }
    programs.retain(|program| has(env!("NEEDS_SKIPPED"), program));
    if programs.is_empty() {
        return test;
    }
    let ignore = format!("#[ignore = \"needs {}\"]", programs.join(", "));
    let mut ignored: TokenStream = ignore.parse().expect("the names are words");
    ignored.extend(test);
    ignored
}
