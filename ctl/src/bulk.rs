//! Many similar calls: a few at a time, with a progress bar.

use futures_util::future::join_all;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};

use crate::{connection::Connection, output::Output};

/// Concurrent calls. They share the rounds of Raft, and the nodes start new connectors together.
pub(crate) const CALLS_MAX: usize = 32;

/// Splits items into groups for [`call_all`]. A few are handled one by one, in order. So is the first of many, so that the
/// others reuse its connection.
pub(crate) fn groups<T>(items: &[T]) -> impl Iterator<Item = &[T]> {
    let (first, rest) = items.split_at(if items.len() > CALLS_MAX { 1 } else { items.len() });
    first.chunks(1).chain(rest.chunks(CALLS_MAX))
}

/// Makes one call for each item, all at once. Returns the items with their results, in order.
pub(crate) async fn call_all<'a, T, R>(
    connection: &mut Connection,
    items: &'a [T],
    call: impl AsyncFn(&mut Connection, &T) -> R,
) -> impl Iterator<Item = (&'a T, R)> {
    let mut connections = vec![connection.clone(); items.len()];
    let results = join_all(connections.iter_mut().zip(items).map(|(connection, item)| call(connection, item))).await;
    // It may have found another endpoint.
    if let Some(used) = connections.pop() {
        *connection = used;
    }
    items.iter().zip(results)
}

/// Returns a bar on stderr that disappears when it is dropped. It is hidden for a few items, with `--quiet`, and unless
/// stderr is a terminal.
pub(crate) fn progress_bar(output: Output, action: &'static str, items: usize) -> ProgressBar {
    let is_shown = items > CALLS_MAX && !output.quiet;
    let target = if is_shown { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
    let style = ProgressStyle::with_template("{msg} [{wide_bar}] {pos}/{len}").expect("a valid template");
    ProgressBar::with_draw_target(Some(items as u64), target)
        .with_style(style.progress_chars("=> "))
        .with_message(action)
        .with_finish(ProgressFinish::AndClear)
}
