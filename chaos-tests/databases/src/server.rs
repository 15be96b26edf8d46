//! The process of a database server: starting, stopping, crashing and freezing it.

use std::{
    fs,
    hash::{BuildHasher, RandomState},
    net::TcpListener,
    ops::Range,
    path::PathBuf,
    process::{Child, Command},
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};

use crate::workspace::Workspace;

/// Below the ephemeral ports, so that no outgoing connection takes the port of a stopped server.
const PORTS: Range<u16> = 5500..9000;
/// Another process can take a port between the check and the server's start.
const PORT_ATTEMPTS_MAX: usize = 5;
/// Long enough for crash recovery on a busy machine.
const WAIT_MAX: Duration = Duration::from_secs(120);
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// What differs between the two servers.
pub(crate) struct Product {
    pub(crate) command: fn(&Workspace, u16) -> Command,
    /// What the log says once the server accepts connections.
    pub(crate) ready: &'static str,
    /// Disconnects the clients and shuts down cleanly.
    pub(crate) stop: Signal,
    /// Ends the server at once, and leaves nothing outside its directory.
    pub(crate) end: Signal,
}

/// A running or stopped server.
pub struct Server {
    product: &'static Product,
    workspace: Workspace,
    port: u16,
    process: Mutex<Option<Child>>,
}

impl Server {
    pub(crate) fn start(product: &'static Product, workspace: Workspace) -> Self {
        let mut server = Self { product, workspace, port: 0, process: Mutex::default() };
        let mut log = String::new();
        for _ in 0..PORT_ATTEMPTS_MAX {
            server.port = free_port();
            match server.launch() {
                Ok(()) => return server,
                Err(text) => log = text,
            }
        }
        panic!("the database server did not start:\n{log}");
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the authority that signed the server's certificate for `localhost` and `127.0.0.1`.
    pub fn ca_file(&self) -> PathBuf {
        self.workspace.path("ca.pem")
    }

    /// Returns the certificate and the key of a client named `certified`, which the server trusts.
    pub fn client_files(&self) -> (PathBuf, PathBuf) {
        (self.workspace.path("client.pem"), self.workspace.path("client.key"))
    }

    /// Returns what the server has logged since its last start.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.workspace.path("log")).unwrap_or_default()).into_owned()
    }

    /// Disconnects the clients, shuts down cleanly and waits for the end.
    pub fn stop(&self) {
        self.end_with(self.product.stop);
    }

    /// Kills the server and its children, and waits for their end.
    pub fn crash(&self) {
        let processes = self.suspend();
        processes.iter().for_each(|pid| send(*pid, Signal::KILL));
        self.end_with(Signal::KILL);
        wait_until("the server's children have ended", || processes.iter().all(|pid| parent_of(*pid).is_none()));
    }

    /// Starts a stopped or crashed server on the same port, and waits until it accepts connections.
    pub fn start_again(&self) {
        assert!(self.process().is_none(), "the database server is still running");
        self.launch().unwrap_or_else(|log| panic!("the database server did not start again:\n{log}"));
    }

    /// Suspends the server and its children. Connections stay open, and get no answer.
    pub fn freeze(&self) {
        let processes = self.suspend();
        // A signal takes effect when one thread is next scheduled. Until then, the others can still answer.
        wait_until("the server has stopped", || processes.iter().all(|pid| !is_running(*pid)));
    }

    /// Resumes a frozen server.
    pub fn thaw(&self) {
        let Some(pid) = self.pid() else { return };
        children_of(pid).into_iter().chain([pid]).for_each(|pid| send(pid, Signal::CONT));
    }

    fn process(&self) -> MutexGuard<'_, Option<Child>> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pid(&self) -> Option<u32> {
        self.process().as_ref().map(Child::id)
    }

    /// Suspends the server before its children, so that it starts no more of them. Returns them all.
    fn suspend(&self) -> Vec<u32> {
        let pid = self.pid().expect("the database server is running");
        send(pid, Signal::STOP);
        let mut processes = children_of(pid);
        processes.iter().for_each(|child| send(*child, Signal::STOP));
        processes.push(pid);
        processes
    }

    /// Returns the log if the server ends instead of becoming ready.
    fn launch(&self) -> Result<(), String> {
        let log = fs::File::create(self.workspace.path("log")).expect("the temporary directory is writable");
        crate::evidence::keep_log(&self.workspace.path("log"));
        let mut command = (self.product.command)(&self.workspace, self.port);
        command.stdout(log.try_clone().expect("a free descriptor")).stderr(log);
        let mut child = command.spawn().unwrap_or_else(|error| panic!("cannot run {command:?}: {error}"));
        self.workspace.watch(Some(child.id()));
        let mut has_ended = false;
        wait_until("the database server is ready", || {
            has_ended = child.try_wait().expect("the server is our child").is_some();
            has_ended || self.log().contains(self.product.ready)
        });
        if has_ended {
            self.workspace.watch(None);
            return Err(self.log());
        }
        *self.process() = Some(child);
        Ok(())
    }

    fn end_with(&self, signal: Signal) {
        self.thaw();
        let Some(mut child) = self.process().take() else { return };
        send(child.id(), signal);
        wait_until("the database server has ended", || child.try_wait().expect("the server is our child").is_some());
        self.workspace.watch(None);
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.end_with(self.product.end);
    }
}

fn free_port() -> u16 {
    let random = RandomState::new();
    let ports = (0..PORTS.len()).map(|attempt| PORTS.start + (random.hash_one(attempt) % PORTS.len() as u64) as u16);
    ports.into_iter().find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).expect("a free port")
}

/// Sends a signal to a process that may have ended.
fn send(pid: u32, signal: Signal) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        let _ = kill_process(pid, signal);
    }
}

/// Returns the parent of a process, or None if the process has ended.
fn parent_of(pid: u32) -> Option<u32> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let mut fields = stat.rsplit_once(") ")?.1.split(' ');
    fields.next().filter(|state| *state != "Z")?;
    fields.next()?.parse().ok()
}

/// Returns false for a process that is stopped or has ended.
fn is_running(pid: u32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, fields)| !fields.starts_with(['T', 'Z']))
}

/// PostgreSQL's children each start a session, so a signal to a process group would miss them.
fn children_of(parent: u32) -> Vec<u32> {
    let entries = fs::read_dir("/proc").expect("/proc is mounted").flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(|pid| parent_of(*pid) == Some(parent)).collect()
}

fn wait_until(what: &str, mut is_done: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_done() {
        assert!(start.elapsed() < WAIT_MAX, "timed out waiting until {what}");
        std::thread::sleep(CHECK_INTERVAL);
    }
}
