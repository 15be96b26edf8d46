//! Black-box tests of `wsctl`: the built binary against an in-process fake cluster.

mod cluster;
mod commands;
mod contexts;
mod coverage;
mod escaping;
mod failures;
mod files;
mod inspection;
mod markets;
mod recipes;
mod saved_files;
mod verbs;
