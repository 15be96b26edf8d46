//! The demo's nodes: child processes of this very binary with a directory each. A child ends when it is killed, when it
//! is dropped, and when this process is gone, because its standard input ends then.

use std::{
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Stdio,
};

use tokio::{
    net::TcpSocket,
    process::{Child, ChildStdin, Command},
};

use super::Error;
use crate::config;

/// Internal, admin, metrics, and Connect with the status page.
const LISTENERS: usize = 4;

/// One node and how to start it again.
pub(super) struct Node {
    pub(super) name: String,
    pub(super) admin: String,
    /// URL of its status page.
    pub(super) page: String,
    config: PathBuf,
    log: PathBuf,
    running: Option<(Child, Option<ChildStdin>)>,
}

fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> Error {
    let what = what.into();
    |source| Error::Io { what, source }
}

/// Bound and not listening: Linux lets a node listen there, and gives the port to nobody else while that node is down.
fn reserve_port() -> std::io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::UNSPECIFIED, 0).into())?;
    Ok(socket)
}

/// Writes the configurations of `count` nodes that write to `bootstrap`. Their ports are theirs while the sockets are kept.
pub(super) fn prepare(dir: &Path, count: usize, bootstrap: &str) -> Result<(Vec<Node>, Vec<TcpSocket>), Error> {
    let ports: Vec<TcpSocket> = (0..count * LISTENERS)
        .map(|_| reserve_port())
        .collect::<Result<_, _>>()
        .map_err(io("no free port on 127.0.0.1"))?;
    let address = |n: usize| {
        ports[n].local_addr().map(|a| format!("127.0.0.1:{}", a.port())).map_err(io("a port without address"))
    };
    let members: Vec<String> =
        (0..count).map(|n| Ok(format!("\"n{}={}\"", n + 1, address(n * LISTENERS)?))).collect::<Result<_, Error>>()?;
    let nodes = (0..count)
        .map(|n| {
            let name = format!("n{}", n + 1);
            let (config, log) = (dir.join(format!("{name}.toml")), dir.join(format!("{name}.log")));
            let address = |listener| address(n * LISTENERS + listener);
            let (internal, admin, http, connect) = (address(0)?, address(1)?, address(2)?, address(3)?);
            let text = format!(
                "name = \"{name}\"\ndata_dir = \"{}\"\n[cluster]\nname = \"demo\"\nmembers = [{}]\n\
                 [listen]\ninternal = \"{internal}\"\nadmin = \"{admin}\"\nhttp = \"{http}\"\nconnect = \"{connect}\"\n\
                 [kafka]\nbootstrap = \"{bootstrap}\"\n[log]\nformat = \"text\"\n",
                dir.join(&name).display(),
                members.join(", "),
            );
            std::fs::write(&config, text).map_err(io(format!("cannot write {}", config.display())))?;
            let page = format!("http://{connect}/ui/");
            Ok(Node { name, admin, page, config, log, running: None })
        })
        .collect::<Result<_, Error>>()?;
    Ok((nodes, ports))
}

impl Node {
    pub(super) fn start(&mut self) -> Result<(), Error> {
        let log = std::fs::File::options().create(true).append(true).open(&self.log);
        let log = log.map_err(io(format!("cannot write {}", self.log.display())))?;
        let me = std::env::current_exe().map_err(io("this binary cannot find itself"))?;
        let mut command = Command::new(me);
        // What this shell sets for a node of its own is not for these.
        for variable in config::variables() {
            command.env_remove(variable);
        }
        let mut child = command
            .arg("node")
            .arg("--config")
            .arg(&self.config)
            .arg("--exit-with-stdin")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .map_err(io(format!("cannot start node {}", self.name)))?;
        let stdin = child.stdin.take();
        self.running = Some((child, stdin));
        Ok(())
    }

    /// SIGKILL; returns the pid once the process is gone.
    pub(super) async fn kill(&mut self) -> Result<u32, Error> {
        let Some((mut child, _stdin)) = self.running.take() else { return Ok(0) };
        let pid = child.id().unwrap_or(0);
        child.kill().await.map_err(io(format!("cannot kill node {}", self.name)))?;
        Ok(pid)
    }
}
