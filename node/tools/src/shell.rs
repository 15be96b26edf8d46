//! `twinfeed completion SHELL` and `twinfeed man`: generates completion scripts and manual pages from the command tree.

use std::{
    io::{self, Write as _},
    path::PathBuf,
};

use clap::{Args, Command};
use clap_complete::Shell;

/// `twinfeed completion`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  twinfeed completion bash > twinfeed.bash")]
pub struct CompletionArgs {
    /// Shell to print the script for
    shell: Shell,
}

/// `twinfeed man`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  twinfeed man > twinfeed.1\n  twinfeed man --dir man1")]
pub struct ManArgs {
    /// Write the manual pages of all commands to this directory
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

/// Prints the completion script.
///
/// # Errors
/// When stdout is closed.
pub fn completion(args: &CompletionArgs, mut tree: Command) -> io::Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut tree, "twinfeed", &mut script);
    io::stdout().write_all(&script)
}

/// Prints the manual page of the program, or writes the pages of all its commands.
///
/// # Errors
/// When they cannot be written.
pub fn man(args: &ManArgs, tree: Command) -> io::Result<()> {
    let Some(directory) = &args.dir else { return clap_mangen::Man::new(tree).render(&mut io::stdout()) };
    let written = std::fs::create_dir_all(directory).and_then(|()| clap_mangen::generate_to(tree, directory));
    written.map_err(|error| io::Error::new(error.kind(), format!("cannot write to {}: {error}", directory.display())))
}
