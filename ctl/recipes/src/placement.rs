//! Divides a market's symbols among its connectors, so that a changed list disturbs as few of them as possible. Pure.

use std::collections::{BTreeMap, BTreeSet};

/// A venue may delist a few symbols at once, however small it is.
const REMOVALS_ALWAYS_PLAUSIBLE: usize = 2;
/// Beyond those, a list is suspect if it lacks more than one in this many symbols.
const REMOVALS_PLAUSIBLE_ONE_IN: usize = 10;

/// The symbols of each connector, by its number.
pub type Shares = BTreeMap<u32, Vec<String>>;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// Every wanted symbol is in exactly one share, and no share is empty.
    pub shares: Shares,
    /// The symbols that had a connector and are no longer wanted.
    pub removed: Vec<String>,
    /// The symbols that change their connector, because it had more than its capacity.
    pub moved: Vec<String>,
}

/// Places the `wanted` symbols, which are distinct whatever their case. `capacity` is at least 1, and `is_free` says whether a
/// new connector may have a number.
///
/// A symbol stays where it is. A new one goes to a connector that changes anyway, then to any other that has room, and then
/// to a new one. A connector that loses all its symbols gets no others: its old and new subscriptions would have no message
/// in common, so they could not replace each other without a gap.
pub fn place(before: &Shares, wanted: &[String], capacity: usize, is_free: impl Fn(u32) -> bool) -> Placement {
    let spellings: BTreeMap<String, &String> = wanted.iter().map(|symbol| (symbol.to_lowercase(), symbol)).collect();
    let mut placement = Placement::default();
    let mut kept = BTreeSet::new();
    let mut had_connector = BTreeSet::new();
    for (number, share) in before {
        for symbol in share {
            let Some(&symbol) = spellings.get(&symbol.to_lowercase()) else {
                placement.removed.push(symbol.clone());
                continue;
            };
            had_connector.insert(symbol);
            let has_room = placement.shares.get(number).map_or(0, Vec::len) < capacity;
            if has_room && kept.insert(symbol) {
                placement.shares.entry(*number).or_default().push(symbol.clone());
            }
        }
    }

    let unplaced = || wanted.iter().filter(|symbol| !kept.contains(symbol));
    placement.moved = unplaced().filter(|symbol| had_connector.contains(symbol)).cloned().collect();
    let mut existing: Vec<u32> = placement.shares.keys().copied().collect();
    existing.sort_by_key(|number| before.get(number) == placement.shares.get(number));
    let new = (1..).filter(|number| !before.contains_key(number) && is_free(*number));
    let mut unplaced = unplaced().cloned().peekable();
    for number in existing.into_iter().chain(new) {
        if unplaced.peek().is_none() {
            break;
        }
        let share = placement.shares.entry(number).or_default();
        let room = capacity - share.len();
        share.extend(unplaced.by_ref().take(room));
    }
    placement
}

/// Returns whether `wanted` may be only the beginning of the real list: it lacks many symbols, or it ends with a new one that
/// is the beginning of one that it lacks. Plain text has no other sign of a lost end.
pub fn looks_truncated<'a>(before: impl IntoIterator<Item = &'a String>, wanted: &[String]) -> bool {
    let present: BTreeSet<String> = before.into_iter().map(|symbol| symbol.to_lowercase()).collect();
    let listed: BTreeSet<String> = wanted.iter().map(|symbol| symbol.to_lowercase()).collect();
    let lacking: Vec<&String> = present.difference(&listed).collect();
    let new_last = wanted.last().map(|last| last.to_lowercase()).filter(|last| !present.contains(last));
    lacking.len() > REMOVALS_ALWAYS_PLAUSIBLE.max(present.len() / REMOVALS_PLAUSIBLE_ONE_IN)
        || new_last.is_some_and(|last| lacking.iter().any(|symbol| symbol.starts_with(&last)))
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};

    use super::*;

    fn symbols(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    fn shares(texts: &[(u32, &str)]) -> Shares {
        texts.iter().map(|(number, text)| (*number, symbols(text))).collect()
    }

    #[test]
    fn a_new_symbol_goes_to_a_connector_that_changes_anyway() {
        let placed = place(&shares(&[(1, "A"), (2, "B C")]), &symbols("A B D"), 2, |_| true);
        assert_eq!((placed.shares, placed.removed), (shares(&[(1, "A"), (2, "B D")]), symbols("C")));
    }

    #[test]
    fn a_symbol_that_two_connectors_have_stays_with_the_first_in_the_spelling_of_the_list() {
        let placed = place(&shares(&[(1, "a B"), (2, "A C")]), &symbols("A B C"), 2, |_| true);
        assert_eq!(placed, Placement { shares: shares(&[(1, "A B"), (2, "C")]), ..Placement::default() });
    }

    #[test]
    fn random_changes_of_the_list_and_the_capacity_keep_every_rule() {
        let is_free = |number: u32| number % 3 != 2;
        for seed in 0..200 {
            let mut random = StdRng::seed_from_u64(seed);
            let mut capacity = random.random_range(1..12);
            let mut is_listed = [false; 60];
            let mut before = Shares::new();
            for _ in 0..15 {
                let change = random.random_range(0.0..0.7_f64).powi(2);
                is_listed.iter_mut().for_each(|listed| *listed ^= random.random_bool(change));
                let mut wanted: Vec<String> = (0..60).filter(|n| is_listed[*n]).map(|n| format!("S{n}")).collect();
                wanted.shuffle(&mut random);
                if random.random_bool(0.1) {
                    capacity = random.random_range(1..12);
                }
                let placed = place(&before, &wanted, capacity, is_free);
                check(&before, &wanted, capacity, &placed, &format!("seed {seed}"));
                assert!(placed.shares.keys().all(|number| is_free(*number)), "seed {seed}");
                wanted.shuffle(&mut random);
                let again = place(&placed.shares, &wanted, capacity, is_free);
                assert_eq!(again, Placement { shares: placed.shares.clone(), ..Placement::default() }, "seed {seed}");
                before = placed.shares;
            }
        }
    }

    fn check(before: &Shares, wanted: &[String], capacity: usize, placed: &Placement, case: &str) {
        let all: Vec<&String> = placed.shares.values().flatten().collect();
        assert_eq!((all.len(), BTreeSet::from_iter(all)), (wanted.len(), BTreeSet::from_iter(wanted)), "{case}");
        assert!(placed.shares.values().all(|share| (1..=capacity).contains(&share.len())), "{case}");
        let mut moved = BTreeSet::new();
        for (number, share) in before {
            let staying: Vec<String> = share.iter().filter(|symbol| wanted.contains(symbol)).cloned().collect();
            let (fitting, excess) = staying.split_at(staying.len().min(capacity));
            moved.extend(excess.iter().cloned());
            match placed.shares.get(number) {
                Some(now) => assert!(!fitting.is_empty() && now.starts_with(fitting), "{case}"),
                None => assert!(staying.is_empty(), "{case}"),
            }
        }
        assert_eq!(BTreeSet::from_iter(placed.moved.iter().cloned()), moved, "{case}");
        let with_room = || placed.shares.iter().filter(|(_, share)| share.len() < capacity);
        if placed.shares.keys().any(|number| !before.contains_key(number)) {
            assert!(with_room().count() <= 1 && with_room().all(|(it, _)| !before.contains_key(it)), "{case}");
        }
    }
}
