//! Encryption at rest ("sealing"), so that a disk or a copy of it reveals no connector secret. The key is not in the store.
//!
//! Sealed bytes: 1 ++ first 4 bytes of the SHA-256 of the key ++ nonce (12 bytes) ++ AES-256-GCM ciphertext with its tag.
//! Unsealed data is JSON, which never begins with a 1. Persisted: never change what a byte means.

use std::{borrow::Cow, fmt, sync::Arc};

use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, NONCE_LEN, RandomizedNonceKey},
    digest::{SHA256, digest},
};

const SEALED: u8 = 1;
const NAME_BYTES: usize = 4;

/// The keys of a store: the first encrypts, and all decrypt. Without a key nothing is encrypted. Clones share them.
#[derive(Clone, Default)]
pub struct Seal {
    keys: Arc<[Key]>,
}

struct Key {
    name: [u8; NAME_BYTES],
    cipher: RandomizedNonceKey,
}

/// The reason why stored data cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnsealError {
    #[error(
        "the store is encrypted with a key that this node does not have: set secrets.store_key to the key that was used; it may list \
         several keys, one per line, of which the first encrypts"
    )]
    Locked,
    #[error("{0}")]
    Damaged(String),
}

/// Decrypted data.
#[derive(Debug, PartialEq, Eq)]
pub struct Unsealed {
    pub plain: Vec<u8>,
    /// It was not sealed with the current key: with an older one, or not at all.
    pub(super) is_outdated: bool,
}

impl Seal {
    /// Derives the keys from secrets, which must be unguessable.
    pub fn new<'a>(secrets: impl IntoIterator<Item = &'a str>) -> Self {
        Self { keys: secrets.into_iter().map(Key::of).collect() }
    }

    pub fn has_keys(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Returns whether the data claims to be encrypted. [`Self::open`] accepts other data unchecked.
    pub fn is_sealed(stored: &[u8]) -> bool {
        stored.first() == Some(&SEALED)
    }

    /// Encrypts data for storage at `location`. It can be decrypted only with the same `location`.
    pub fn seal<'a>(&self, location: &[u8], plain: &'a [u8]) -> Cow<'a, [u8]> {
        let Some(key) = self.keys.first() else { return Cow::Borrowed(plain) };
        let mut text = plain.to_vec();
        let nonce = key.cipher.seal_in_place_append_tag(Aad::from(location), &mut text);
        let nonce = nonce.expect("encryption fails only for 64 GiB or more");
        Cow::Owned([&[SEALED], &key.name[..], nonce.as_ref(), &text].concat())
    }

    /// Decrypts the data stored at `location`.
    ///
    /// # Errors
    /// When it is sealed with an unknown key, or fails authentication.
    pub fn open(&self, location: &[u8], stored: Vec<u8>) -> Result<Unsealed, UnsealError> {
        let Some((&SEALED, rest)) = stored.split_first() else {
            return Ok(Unsealed { plain: stored, is_outdated: self.has_keys() });
        };
        let damaged = || UnsealError::Damaged("encrypted data failed its integrity check".to_owned());
        let (name, rest) = rest.split_first_chunk::<NAME_BYTES>().ok_or_else(damaged)?;
        let (nonce, text) = rest.split_first_chunk::<NONCE_LEN>().ok_or_else(damaged)?;
        let at = self.keys.iter().position(|key| key.name == *name).ok_or(UnsealError::Locked)?;
        let mut text = text.to_vec();
        let opened = self.keys[at].cipher.open_in_place(nonce.into(), Aad::from(location), &mut text);
        let bytes = opened.map_err(|_| damaged())?.len();
        text.truncate(bytes);
        Ok(Unsealed { plain: text, is_outdated: at > 0 })
    }
}

impl Key {
    fn of(secret: &str) -> Self {
        let key = digest(&SHA256, secret.as_bytes());
        let name = digest(&SHA256, key.as_ref());
        Self {
            name: *name.as_ref().first_chunk().expect("a digest has 32 bytes"),
            cipher: RandomizedNonceKey::new(&AES_256_GCM, key.as_ref()).expect("a digest is as long as a key"),
        }
    }
}

impl fmt::Debug for Seal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Seal({} keys)", self.keys.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sealed_data_opens_only_with_its_key_and_its_location() {
        let (old, new) = (Seal::new(["old"]), Seal::new(["new", "old"]));
        let opened = |plain: &str, is_outdated| Ok(Unsealed { plain: plain.into(), is_outdated });
        let sealed = old.seal(b"1", b"{secret}").into_owned();
        assert!(!sealed.windows(6).any(|window| window == b"secret"), "{sealed:?}");
        assert_ne!(sealed, *old.seal(b"1", b"{secret}"), "equal plaintexts give different ciphertexts");
        assert_eq!(old.open(b"1", sealed.clone()), opened("{secret}", false));
        assert_eq!(new.open(b"1", sealed.clone()), opened("{secret}", true));
        assert_eq!(Seal::new(["new"]).open(b"1", sealed.clone()), Err(UnsealError::Locked));
        assert_eq!(Seal::default().open(b"1", sealed.clone()), Err(UnsealError::Locked));
        assert!(matches!(old.open(b"2", sealed.clone()), Err(UnsealError::Damaged(_))));
        for cut in 1..sealed.len() {
            assert!(old.open(b"1", sealed[..cut].to_vec()).is_err(), "{cut}");
        }
    }

    #[test]
    fn data_is_unchanged_without_a_key_and_outdated_once_there_is_one() {
        let open = Seal::default();
        assert_eq!(*open.seal(b"", b"{}"), *b"{}");
        assert_eq!(open.open(b"", b"{}".to_vec()), Ok(Unsealed { plain: b"{}".to_vec(), is_outdated: false }));
        assert!(Seal::new(["a"]).open(b"", b"{}".to_vec()).unwrap().is_outdated);
    }
}
