//! The state of one `wsctl` run: the connection, the output, and the settings for deadlines, retries and prompts.
//! Passed to every command.

use std::{
    io::{self, Write},
    time::Duration,
};

use crate::{
    cli::Global,
    connection::{Call, Change, Connection},
    contexts::ConnectionSettings,
    error::Error,
    output::{Output, can_prompt},
    text::printable,
};

const READ_DEADLINE: Duration = Duration::from_secs(5);
/// Minimum deadline, so that the last read of a wait has a chance to complete.
const READ_DEADLINE_MIN: Duration = Duration::from_millis(200);
const CHANGE_DEADLINE: Duration = Duration::from_secs(10);
/// Default deadline for waits, and for drains and failovers, which last until the new owner delivers.
const MOVE_DEADLINE: Duration = Duration::from_secs(60);

/// The context that a command needs in addition to its own arguments.
pub(crate) struct Invocation {
    pub(crate) connection: Connection,
    pub(crate) output: Output,
    /// Request ID of the next change. A command that makes several changes needs a new ID for each.
    pub(crate) request_id: String,
    timeout: Option<Duration>,
    yes: bool,
    no_input: bool,
}

impl Invocation {
    /// Creates the invocation from the global flags.
    ///
    /// # Errors
    /// [`Error::Usage`] for an endpoint that is not `HOST:PORT`, and for a context that cannot be used.
    pub(crate) fn new(global: &Global) -> Result<Self, Error> {
        Ok(Self {
            connection: Connection::new(ConnectionSettings::choose(global)?)?.with_stale_reads(global.stale),
            output: Output::new(global),
            request_id: global.request_id.unwrap_or_else(uuid::Uuid::new_v4).to_string(),
            timeout: global.timeout,
            yes: global.yes,
            no_input: global.no_input,
        })
    }

    /// Returns the call options for a read.
    pub(crate) fn read(&self) -> Call {
        Call { deadline: self.timeout.unwrap_or(READ_DEADLINE), change: None }
    }

    /// Returns the call options for one of many reads that share `limit`, capped so that a frozen node cannot use it all.
    pub(crate) fn read_within(&self, limit: Duration) -> Call {
        Call { deadline: limit.clamp(READ_DEADLINE_MIN, READ_DEADLINE), change: None }
    }

    /// Returns the call options for a change that completes on commit. `check` is the command that verifies it.
    pub(crate) fn change(&self, check: impl Into<String>) -> Call {
        self.changing(CHANGE_DEADLINE, check)
    }

    /// Returns the call options for a change that the user cannot retry with `--request-id`.
    pub(crate) fn once(&self) -> Call {
        Call { deadline: self.timeout.unwrap_or(CHANGE_DEADLINE), change: None }
    }

    /// Returns the call options for a change that completes only when the cluster has acted on it.
    pub(crate) fn movement(&self, check: impl Into<String>) -> Call {
        self.changing(MOVE_DEADLINE, check)
    }

    /// Returns the call options for a long operation that the user can repeat without a request ID.
    pub(crate) fn repeatable(&self) -> Call {
        self.repeatable_within(MOVE_DEADLINE)
    }

    /// Like [`Self::repeatable`], with another default for the deadline.
    pub(crate) fn repeatable_within(&self, default: Duration) -> Call {
        Call { deadline: self.timeout.unwrap_or(default), change: None }
    }

    /// Returns the timeout of a wait.
    pub(crate) fn wait_timeout(&self) -> Duration {
        self.timeout.unwrap_or(MOVE_DEADLINE)
    }

    fn changing(&self, default: Duration, check: impl Into<String>) -> Call {
        let change = Change { request_id: self.request_id.clone(), check: check.into() };
        Call { deadline: self.timeout.unwrap_or(default), change: Some(change) }
    }

    /// Asks the user to confirm a destructive change by typing `expected`, such as the resource's name. `--yes` skips this.
    ///
    /// # Errors
    /// [`Error::Usage`] if prompting is not possible, [`Error::Declined`] if the input does not match.
    pub(crate) fn confirm(&self, what: &str, asked: &str, expected: &str) -> Result<(), Error> {
        if self.yes {
            return Ok(());
        }
        if self.no_input || !can_prompt() {
            return Err(Error::usage(format!("{what} needs a confirmation"), "add --yes to confirm it"));
        }
        eprint!("{what}. Type {asked} to confirm: ", what = printable(what));
        io::stderr().flush()?;
        let mut answer = String::new();
        io::stdin().read_line(&mut answer)?;
        if answer.trim() == expected {
            return Ok(());
        }
        Err(Error::Declined { what: "not confirmed, nothing was changed".to_owned() })
    }
}
