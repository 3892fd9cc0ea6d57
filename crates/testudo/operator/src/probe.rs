//! One lost request is no outage.

use std::time::Duration;

/// Pause before a failed probe is repeated: longer than a silent server is spared.
const PAUSE: Duration = Duration::from_secs(2);

/// Probes; twice if the first fails on something that `worked`. Every instance changes its state with the answer.
pub(crate) async fn confirmed<T, E, F: Future<Output = Result<T, E>>>(
    worked: bool,
    probe: impl Fn() -> F,
) -> Result<T, E> {
    let first = probe().await;
    if first.is_ok() || !worked {
        return first;
    }
    tokio::time::sleep(PAUSE).await;
    probe().await
}
