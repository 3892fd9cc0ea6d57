//! Results go to stdout; questions, progress and errors to stderr.

use std::io::Write;

/// Prints a result. A reader that has gone is no error: the exit code still tells the outcome.
pub fn print(text: &str) -> anyhow::Result<()> {
    match writeln!(std::io::stdout(), "{text}") {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            anyhow::bail!("the output cannot be written: {error}")
        }
        _ => Ok(()),
    }
}

/// Tells the person something that is not the result.
pub fn note(text: &str) {
    // There is nowhere left to report that this failed.
    let _ = writeln!(std::io::stderr(), "{text}");
}
