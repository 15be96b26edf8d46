//! The sequential model of a connector: the effect and response of each call without concurrency.
//!
//! Every write in a history has a unique value, so an etag is represented by the value that it was read with.

/// A client's request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Call {
    Create {
        value: u64,
    },
    /// With `expected`, the update applies only if the connector still has the value that the etag was read with.
    Update {
        value: u64,
        expected: Option<u64>,
    },
    Delete {
        expected: Option<u64>,
    },
    Get,
}

/// The response that a client received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    Done,
    /// The result of a get.
    Read(Option<Found>),
    /// Nothing was done, for this reason.
    Refused(Refusal),
    /// An error or timeout: the call may take effect at any later time, or never.
    Unknown,
}

/// A connector as it was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    pub value: u64,
    pub etag: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    Exists,
    Missing,
    /// The etag did not match.
    Changed,
}

/// One call with its response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    pub connector: String,
    pub client: usize,
    pub call: Call,
    pub outcome: Outcome,
    /// Nanoseconds of one monotonic clock for all clients.
    pub invoked_ns: u64,
    /// Time of the response; meaningless if the outcome is unknown.
    pub returned_ns: u64,
}

/// The connector's value; `None` while it does not exist.
pub(super) type State = Option<u64>;

impl Call {
    /// Returns the response and the next state of a connector in `state`.
    fn apply(&self, state: State) -> (Result<(), Refusal>, State) {
        let matches = |expected: Option<u64>, value: u64| expected.is_none_or(|expected| expected == value);
        match (self, state) {
            (Self::Create { value }, None) => (Ok(()), Some(*value)),
            (Self::Create { .. }, Some(_)) => (Err(Refusal::Exists), state),
            (Self::Get, _) => (Ok(()), state),
            (Self::Update { .. } | Self::Delete { .. }, None) => (Err(Refusal::Missing), state),
            (Self::Update { value, expected }, Some(now)) if matches(*expected, now) => (Ok(()), Some(*value)),
            (Self::Delete { expected }, Some(now)) if matches(*expected, now) => (Ok(()), None),
            (Self::Update { .. } | Self::Delete { .. }, Some(_)) => (Err(Refusal::Changed), state),
        }
    }
}

impl Operation {
    /// Returns the state after this operation, if its recorded outcome is possible in `state`.
    pub(super) fn follow(&self, state: State) -> Option<State> {
        let (answer, next) = self.call.apply(state);
        let fits = match &self.outcome {
            Outcome::Done => answer == Ok(()),
            Outcome::Read(found) => found.as_ref().map(|found| found.value) == state,
            Outcome::Refused(refusal) => answer == Err(*refusal),
            Outcome::Unknown => true,
        };
        fits.then_some(next)
    }

    /// Returns whether the operation must appear in the order. One with an unknown outcome may never take effect.
    pub(super) fn is_known(&self) -> bool {
        self.outcome != Outcome::Unknown
    }
}
