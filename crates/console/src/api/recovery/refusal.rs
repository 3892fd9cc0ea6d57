//! The refusals of the plan operator's webhook, for display.

/// Without the field at its beginning, which means nothing on a page.
pub fn sentence(refusal: &str) -> String {
    let why = match refusal.split_once(": ") {
        Some((field, why)) if field.starts_with("spec") && !field.contains(' ') => why,
        _ => refusal,
    };
    // Other messages may begin with a name, which keeps its case.
    let why = match why.strip_prefix("user ") {
        Some(rest) => format!("User {rest}"),
        None => why.into(),
    };
    format!("{}.", why.trim_end_matches('.'))
}
