//! Functions that read a connector's messages. The caller builds them from the configuration, which this crate does not know.

use std::{borrow::Cow, fmt, panic::RefUnwindSafe, sync::Arc};

/// `Writer` holds these functions, and its released auto traits include `UnwindSafe`.
type Read<T> = dyn Fn(&[u8]) -> T + Send + Sync + RefUnwindSafe;
type ReadText = dyn Fn(&[u8]) -> Option<Cow<'_, str>> + Send + Sync + RefUnwindSafe;
type Name = dyn Fn(i32) -> Option<(String, i32)> + Send + Sync + RefUnwindSafe;

/// Computes a value from a message.
pub struct Reader<T>(Arc<Read<T>>);

/// Finds a text in a message.
#[derive(Clone)]
pub struct TextReader(Arc<ReadText>);

/// Returns the topic and the partition that a number in [`crate::Offsets`] stands for.
#[derive(Clone)]
pub struct PartitionNames(Arc<Name>, Option<(i32, i64)>);

impl<T> Reader<T> {
    pub fn new(read: impl Fn(&[u8]) -> T + Send + Sync + RefUnwindSafe + 'static) -> Self {
        Self(Arc::new(read))
    }

    pub(crate) fn read(&self, message: &[u8]) -> T {
        self.0(message)
    }
}

impl TextReader {
    pub fn new(read: impl Fn(&[u8]) -> Option<Cow<'_, str>> + Send + Sync + RefUnwindSafe + 'static) -> Self {
        Self(Arc::new(read))
    }

    pub(crate) fn read<'a>(&self, message: &'a [u8]) -> Option<Cow<'a, str>> {
        self.0(message)
    }
}

impl PartitionNames {
    pub fn new(name: impl Fn(i32) -> Option<(String, i32)> + Send + Sync + RefUnwindSafe + 'static) -> Self {
        Self(Arc::new(name), None)
    }

    /// Restricts the names to offsets whose entry `number`, if they have it, is `label`. Other offsets are of a former topic.
    #[doc(hidden)]
    pub fn with_label(self, number: i32, label: i64) -> Self {
        Self(self.0, Some((number, label)))
    }

    pub(crate) fn apply_to(&self, offsets: &crate::Offsets) -> bool {
        self.1.is_none_or(|(number, label)| offsets.get(&number).is_none_or(|known| *known == label))
    }

    pub(crate) fn of(&self, number: i32) -> Option<(String, i32)> {
        self.0(number)
    }
}

impl<T> Clone for Reader<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> fmt::Debug for Reader<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reader")
    }
}

impl fmt::Debug for TextReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TextReader")
    }
}

impl fmt::Debug for PartitionNames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PartitionNames")
    }
}
