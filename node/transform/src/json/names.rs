//! Shares the names of members between messages. Those of a feed repeat, and allocating them took a quarter of the parsing.

use std::{cell::RefCell, sync::Arc};

const SLOTS: usize = 256;
/// Longer names are usually data, such as ids, and are not kept.
const NAME_BYTES_MAX: usize = 32;

thread_local! {
    /// The last name with each hash.
    static RECENT: RefCell<Vec<Option<Arc<str>>>> = RefCell::new(vec![None; SLOTS]);
}

pub(super) fn shared(name: &str) -> Arc<str> {
    if name.len() > NAME_BYTES_MAX {
        return Arc::from(name);
    }
    let hash = name.bytes().fold(0_usize, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    RECENT.with_borrow_mut(|recent| match &mut recent[hash % SLOTS] {
        Some(known) if **known == *name => Arc::clone(known),
        slot => Arc::clone(slot.insert(Arc::from(name))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_name_is_shared_and_names_with_one_hash_stay_distinct() {
        assert!(Arc::ptr_eq(&shared("price"), &shared("price")));
        assert_eq!(["Aa", "BB", "Aa"].map(|name| shared(name).to_string()), ["Aa", "BB", "Aa"]);
    }
}
