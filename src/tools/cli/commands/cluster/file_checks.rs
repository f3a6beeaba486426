//! The line of `cluster status` about the members' checks of their own files.

use ringfence_proto::v1::FileChecks;

use crate::output::duration;

/// Returns nothing if no member reports its checks.
pub fn line(members: &[FileChecks], now_wall_ms: u64) -> String {
    let of_member = |checks: &FileChecks| {
        let age = duration((now_wall_ms.saturating_sub(checks.checked_wall_ms) / 1000).max(1) * 1000);
        let found = match (checks.findings, checks.repairs) {
            (0, 0) => String::new(),
            (findings, repairs) => format!(" (damage found: {findings}, repaired: {repairs})"),
        };
        format!("node {} {age} ago{found}", checks.node_id)
    };
    let members: Vec<String> = members.iter().map(of_member).collect();
    if members.is_empty() { String::new() } else { format!("files checked: {}\n", members.join(", ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_has_each_age_and_only_counts_above_zero() {
        let sound = FileChecks { node_id: 1, checked_wall_ms: 7_500, ..FileChecks::default() };
        let damaged = FileChecks { node_id: 2, checked_wall_ms: 99_000, findings: 2, repairs: 1, ..sound };
        assert_eq!(
            line(&[sound, damaged], 10_000),
            "files checked: node 1 2s ago, node 2 1s ago (damage found: 2, repaired: 1)\n"
        );
        assert_eq!(line(&[], 10_000), "");
    }
}
