//! `wsctl completion SHELL` and `wsctl man`: generates completion scripts and manual pages from the command tree.

use std::path::{Path, PathBuf};

use clap::CommandFactory;
use clap_complete::env::Shells;

use crate::{cli::Cli, error::Error, output::Output};

pub(crate) const COMPLETION_EXAMPLES: &str = "\
Examples:
  wsctl completion bash > wsctl.bash
  wsctl completion zsh > _wsctl

bash: source the file in ~/.bashrc. zsh: put it in a directory of $fpath. fish: put it in ~/.config/fish/completions";
pub(crate) const MAN_EXAMPLES: &str = "\
Examples:
  wsctl man > wsctl.1
  wsctl man --dir man1";

const NAME: &str = "wsctl";
/// Environment variable that marks a completion request and names the shell.
pub(crate) const COMPLETE_VARIABLE: &str = "WSCTL_COMPLETE";

/// The shells that `clap_complete` supports.
pub(crate) const SHELLS: [&str; 5] = ["bash", "elvish", "fish", "powershell", "zsh"];

/// Prints the completion script for `shell`.
pub(crate) fn completion(output: Output, shell: &str) -> Result<(), Error> {
    let shells = Shells::builtins();
    let writer = shells.completer(shell).expect("clap has checked the shell's name");
    let mut script = Vec::new();
    writer.write_registration(COMPLETE_VARIABLE, NAME, NAME, NAME, &mut script)?;
    Ok(output.text(&String::from_utf8_lossy(&script))?)
}

/// Prints the manual page of `wsctl`, or writes the pages of all commands to a directory.
pub(crate) fn man(output: Output, directory: Option<&PathBuf>) -> Result<(), Error> {
    let tree = Cli::command();
    let Some(directory) = directory else {
        let mut page = Vec::new();
        clap_mangen::Man::new(tree).render(&mut page)?;
        return Ok(output.text(&String::from_utf8_lossy(&page))?);
    };
    let written = || {
        std::fs::create_dir_all(directory)?;
        clap_mangen::generate_to(tree, directory)
    };
    written().map_err(|error| {
        Error::usage(format!("cannot write to {}: {error}", shown(directory)), "specify another directory")
    })?;
    output.progress(&format!("pages are in {}; read one with: man {}/wsctl.1", shown(directory), shown(directory)));
    Ok(())
}

fn shown(path: &Path) -> std::path::Display<'_> {
    path.display()
}
