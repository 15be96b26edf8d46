//! A PostgreSQL server.

use std::{fs, ops::Deref, path::PathBuf, process::Command, sync::LazyLock};

use rustix::process::Signal;

use crate::{
    Database, Server,
    database::{Kind, PASSWORD, USER, find_program, run},
    server::Product,
    workspace::Workspace,
};

static PRODUCT: Product =
    Product { command, ready: "database system is ready to accept connections", stop: Signal::INT, end: Signal::QUIT };

/// Shared memory is mapped from the data directory, so that a crash leaves nothing in `/dev/shm`.
const SETTINGS: &str = "
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
dynamic_shared_memory_type = mmap
max_connections = 200
max_prepared_transactions = 10
ssl = on
ssl_ca_file = '../ca.pem'
ssl_cert_file = '../server.pem'
ssl_key_file = '../server.key'
";

/// A PostgreSQL server. [`Server`] has the methods that stop and start it.
pub struct Postgres(Server);

impl Postgres {
    #[doc(hidden)]
    pub const PORT_VARIABLE: &str = "TWINFEED_TEST_POSTGRES_PORT";

    /// Starts a server that does not sync its files. Its commits survive [`Server::crash`], but not a power failure.
    pub fn start() -> Self {
        Self::start_with("fsync = off\nfull_page_writes = off")
    }

    /// Starts a server with PostgreSQL's default durability, for benchmarks.
    pub fn start_durable() -> Self {
        Self::start_with("")
    }

    /// Starts a server whose time zone is given in the POSIX form, such as `EST5`.
    pub fn start_in_zone(zone: &str) -> Self {
        Self::start_with(&format!("fsync = off\ntimezone = '{zone}'"))
    }

    /// Starts a server with further lines in `postgresql.conf`.
    pub fn start_with(settings: &str) -> Self {
        Self::start_with_rules(settings, "")
    }

    /// Starts a server with further lines in `postgresql.conf`, and with `rules` at the start of `pg_hba.conf`.
    pub fn start_with_rules(settings: &str, rules: &str) -> Self {
        let workspace = Workspace::create(PRODUCT.end);
        workspace.write("password", PASSWORD);
        let mut initdb = workspace.command(program("initdb"));
        initdb.args(["-D", "data", "-U", USER, "--pwfile=password", "--auth=scram-sha-256"]);
        run(initdb.args(["--no-sync", "--encoding=UTF8", "--locale=C"]), "initdb");
        workspace.write("data/postgresql.conf", &format!("{SETTINGS}timezone = '{}'\n{settings}\n", workspace.zone));
        let defaults = fs::read_to_string(workspace.path("data/pg_hba.conf")).expect("initdb writes this file");
        workspace.write("data/pg_hba.conf", &format!("{rules}\n{defaults}"));
        Self(Server::start(&PRODUCT, workspace))
    }

    /// Creates an empty database with a new name.
    pub fn create_database(&self) -> Database {
        Database::create(Kind::Postgres, self.port())
    }

    /// Creates a database on the server that tests share: the one whose port is in [`Self::PORT_VARIABLE`], or else one for this process.
    #[doc(hidden)]
    pub fn shared_database() -> Database {
        static OWN: LazyLock<Postgres> = LazyLock::new(Postgres::start);
        let port = std::env::var(Self::PORT_VARIABLE).map_or_else(|_| OWN.port(), |port| port.parse().expect("a port"));
        Database::create(Kind::Postgres, port)
    }
}

impl Deref for Postgres {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.0
    }
}

fn command(workspace: &Workspace, port: u16) -> Command {
    let mut command = workspace.command(program("postgres"));
    command.args([workspace.option("-D", "data"), format!("-p{port}")]);
    command
}

/// Returns a program of the newest installed version.
pub(crate) fn program(name: &str) -> PathBuf {
    let entries = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let mut versions: Vec<u32> = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    versions.sort_unstable();
    find_program(name, versions.iter().rev().map(|version| format!("/usr/lib/postgresql/{version}/bin").into()))
}
