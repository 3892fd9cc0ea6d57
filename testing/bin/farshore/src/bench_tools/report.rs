//! The table of the benchmark.

use super::measure::Sample;

/// A call that sends so many times more requests with many VMs gets their kinds listed.
const GROWTH: usize = 2;

pub fn heading(few: usize, many: usize) -> String {
    format!(
        "Exit codes and requests with {few} and {many} VMs; times with {many}, in seconds. kubectl lists the same kinds.\n\
         {:<56} {:>7} {:>11} {:>6} {:>9} {:>7} {:>5}",
        "", "exit", "requests", "time", "processor", "kubectl", "ratio"
    )
}

pub fn row(title: &str, few: &Sample, many: &Sample) -> String {
    let total = |sample: &Sample| sample.requests.values().sum::<usize>();
    let mut row = format!(
        "{title:<56} {:>3} {:>3} {:>5} {:>5} {:>6.2}",
        few.code,
        many.code,
        total(few),
        total(many),
        many.seconds
    );
    if many.cpu_seconds > 0.0 {
        row += &format!(" {:>9.2}", many.cpu_seconds);
        if let Some(kubectl) = many.kubectl_seconds {
            row += &format!(" {kubectl:>7.2} {:>5.2}", many.cpu_seconds / kubectl);
        }
    }
    if total(many) > GROWTH * total(few) {
        for (kind, count) in &many.requests {
            let before = few.requests.get(kind).copied().unwrap_or_default();
            if *count > GROWTH * before {
                row += &format!("\n{before:>70} {count:>5}  {kind}");
            }
        }
    }
    row
}
