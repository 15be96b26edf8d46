//! JSON pointer (RFC 6901) parsing.
//!
//! `fields` builds a tree from the parsed pointers. The configuration parser reports the errors to the user.

/// An invalid JSON pointer, or an invalid set of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PointerError {
    /// The pointer does not begin with a slash.
    #[error("a JSON pointer begins with a slash: /data/time")]
    NoSlash,
    /// A tilde is not escaped.
    #[error("in a JSON pointer, escape ~ as ~0 and / within a name as ~1")]
    Tilde,
    /// There are more than `POINTERS_MAX` pointers.
    #[error("more than 64 fields are named")]
    TooMany,
    /// Two pointers overlap, so a field would have two roles.
    #[error("a field is named twice, or is nested in another named field")]
    Overlap,
}

/// Bounds the linear search that compares each member of a message with the names at its level.
pub(super) const POINTERS_MAX: usize = 64;

/// Splits a JSON pointer into its unescaped reference tokens.
///
/// # Errors
/// [`PointerError::NoSlash`] or [`PointerError::Tilde`].
pub fn pointer_names(pointer: &str) -> Result<Vec<String>, PointerError> {
    let names = pointer.strip_prefix('/').ok_or(PointerError::NoSlash)?;
    names.split('/').map(unescaped).collect()
}

fn unescaped(name: &str) -> Result<String, PointerError> {
    let mut parts = name.split('~');
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (letter, rest) = match part.as_bytes().first() {
            Some(b'0') => ('~', &part[1..]),
            Some(b'1') => ('/', &part[1..]),
            _ => return Err(PointerError::Tilde),
        };
        plain.push(letter);
        plain.push_str(rest);
    }
    Ok(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unescaped_once() {
        let of = |pointer| pointer_names(pointer).map(|names| names.join("|"));
        assert_eq!(of("/a~1b/m~0n/~01"), Ok("a/b|m~n|~1".to_owned()));
        assert_eq!(of("/"), Ok(String::new()), "the member without a name");
        assert_eq!(of("/0/é x/"), Ok("0|é x|".to_owned()));
        assert_eq!([of("a"), of("")], [Err(PointerError::NoSlash), Err(PointerError::NoSlash)]);
        assert_eq!([of("/~"), of("/~2"), of("/a~é")], [const { Err(PointerError::Tilde) }; 3]);
    }
}
