//! The demo's nodes: child processes of this binary, each with its own directory. A child exits when it is killed or
//! dropped, and when this process exits, because that closes the child's standard input.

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

/// Listeners per node: internal, admin, metrics, and Connect with the status page.
const LISTENERS: usize = 4;

/// One node, with the settings needed to restart it.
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

/// Binds a port without listening. Linux lets a node listen on it, and does not reassign it while the node is down.
fn reserve_port() -> std::io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::UNSPECIFIED, 0).into())?;
    Ok(socket)
}

/// Writes the configurations of `count` nodes that write to `bootstrap`. The returned sockets reserve their ports.
pub(super) fn prepare(dir: &Path, count: usize, bootstrap: &str) -> Result<(Vec<Node>, Vec<TcpSocket>), Error> {
    let ports: Vec<TcpSocket> = (0..count * LISTENERS)
        .map(|_| reserve_port())
        .collect::<Result<_, _>>()
        .map_err(io("no free port on 127.0.0.1"))?;
    let address = |n: usize| {
        ports[n]
            .local_addr()
            .map(|a| format!("127.0.0.1:{}", a.port()))
            .map_err(io("cannot get the address of a reserved port"))
    };
    let members: Vec<String> =
        (0..count).map(|n| Ok(format!("\"n{}={}\"", n + 1, address(n * LISTENERS)?))).collect::<Result<_, Error>>()?;
    let nodes = (0..count)
        .map(|n| {
            let name = format!("n{}", n + 1);
            let config = dir.join(format!("{name}.toml"));
            let log = dir.join(format!("{name}.log"));
            let address = |listener| address(n * LISTENERS + listener);
            let internal = address(0)?;
            let admin = address(1)?;
            let http = address(2)?;
            let connect = address(3)?;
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
        let me = std::env::current_exe().map_err(io("cannot locate the running executable"))?;
        let mut command = Command::new(me);
        // Node settings in the user's environment must not affect the demo's nodes.
        for variable in twinfeed_settings::variables() {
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

    /// Sends SIGKILL and returns the pid once the process has exited.
    pub(super) async fn kill(&mut self) -> Result<u32, Error> {
        let Some((mut child, _stdin)) = self.running.take() else { return Ok(0) };
        let pid = child.id().unwrap_or(0);
        child.kill().await.map_err(io(format!("cannot kill node {}", self.name)))?;
        Ok(pid)
    }
}
