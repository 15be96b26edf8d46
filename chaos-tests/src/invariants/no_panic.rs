//! I11: no node panicked or exited unexpectedly.

use crate::observation::Observation;

pub(super) fn broken(seen: &Observation) -> Option<String> {
    seen.nodes.iter().find_map(|node| {
        let panic = node.panics.first().map(|line| format!("{} panicked: {line}", node.name));
        panic.or_else(|| node.died.as_ref().map(|how| format!("{} exited unexpectedly: {how}", node.name)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::NodeHistory;

    #[test]
    fn a_panic_and_an_unexpected_exit_are_both_violations() {
        let seen = |panics, died| {
            let node = NodeHistory { name: "n1".to_owned(), panics, died, ..NodeHistory::default() };
            Observation { nodes: vec![node], ..Observation::default() }
        };
        assert_eq!(broken(&seen(Vec::new(), None)), None);
        assert!(broken(&seen(vec!["thread 'x' panicked at".to_owned()], None)).is_some());
        assert!(broken(&seen(Vec::new(), Some("exit code 1".to_owned()))).is_some());
    }
}
