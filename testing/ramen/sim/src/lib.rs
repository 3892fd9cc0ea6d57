//! Ramen's histories: people protect, move and release applications while things break.

pub mod checker;
pub mod draw;
pub mod moments;
pub mod schedule;
pub mod world;

/// The name of the n-th application, counted from 0.
fn app_name(n: usize) -> String {
    format!("app-{}", n + 1)
}

/// The operator that runs on a cluster.
fn operator(cluster: &str) -> &'static str {
    match cluster {
        "hub" => "ramen-hub",
        _ => "ramen-dr-cluster",
    }
}

/// Whether a request may change something. A Lease is renewed whatever happens.
fn is_work(method: &str, target: &str) -> bool {
    !["GET", "HEAD", "OPTIONS"].contains(&method) && !target.contains("/leases")
}
