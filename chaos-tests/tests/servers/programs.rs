//! Finds and starts the servers' programs. A missing program is a failure.

use std::{
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use twinfeed_chaos::{
    cache,
    harness::{Process, wait_for},
    port::Port,
};

pub(crate) const NODE_FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/servers/node");
/// RabbitMQ needs about 20 s on a loaded machine.
const START_MAX: Duration = Duration::from_secs(120);

/// Returns the command for a program of a Debian package. Debian keeps servers off a user's `PATH`.
pub(crate) fn installed(program: &str) -> Command {
    let path = Path::new("/usr/sbin").join(program);
    if path.is_file() { Command::new(path) } else { Command::new(program) }
}

/// Returns the directory of the npm packages that `node/package-lock.json` pins.
pub(crate) fn node_modules() -> PathBuf {
    // Change the name whenever package-lock.json changes.
    let directory = cache::filled("servers-node-1", |directory| {
        for file in ["package.json", "package-lock.json"] {
            std::fs::copy(Path::new(NODE_FILES).join(file), directory.join(file))?;
        }
        cache::run(Command::new("npm").args(["ci", "--ignore-scripts"]).current_dir(directory))
    });
    directory.unwrap().join("node_modules")
}

/// Starts a server in `directory`, and waits until it listens on all `ports`. It must write little to standard output.
pub(crate) fn start(name: &str, directory: &Path, command: &mut Command, ports: &[&Port]) -> Process {
    let mut server = Process::start(name, directory, command.current_dir(directory)).unwrap();
    let is_listening = wait_for(&format!("{name} to listen"), START_MAX, || {
        let is_listening = ports.iter().all(|port| TcpStream::connect(port.on_loopback()).is_ok());
        (is_listening || server.ended().is_some()).then_some(is_listening)
    });
    assert!(is_listening.is_ok_and(|it| it), "{name} does not listen; its log ends with:\n{}", server.log_tail());
    server
}
