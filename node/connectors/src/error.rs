//! The errors of a task, by what the task loop does about them.

/// An error that concerns a task rather than one record. After any of them the loop drops the task, and with it any
/// uncommitted work. The text appears in the status: it names the cause and the remedy, and holds no secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TaskError {
    /// The system is down, slow or busy. The task is opened again after a short delay.
    #[error("{0}")]
    Unavailable(String),
    /// An operator must change something outside the configuration: a permission, a table, free space. The task is opened
    /// again after a longer delay.
    #[error("{0}")]
    Blocked(String),
    /// Another task has claimed the same work. The task is opened again only if it is still assigned to this node.
    #[error("{0}")]
    Fenced(String),
    /// The configuration cannot work. The task fails until it is restarted.
    #[error("{0}")]
    Failed(String),
}
