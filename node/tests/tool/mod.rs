//! The tools of `twinfeed` as a user runs them: exit codes, and what is on stdout.

mod aws;
mod config_check;
mod feed;
mod preloading;
mod verify;
