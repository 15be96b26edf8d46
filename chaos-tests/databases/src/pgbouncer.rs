//! PgBouncer in transaction mode.

use std::process::Command;

use rustix::process::Signal;

use crate::{
    Database, Server,
    database::{PASSWORD, USER, find_program},
    server::Product,
    workspace::Workspace,
};

static PRODUCT: Product = Product { command, ready: "process up", stop: Signal::TERM, end: Signal::KILL };

/// A pooler whose clients all share one session of a PostgreSQL database.
pub struct PgBouncer {
    _server: Server,
    /// The database, as it is reached through the pooler.
    pub database: Database,
}

impl PgBouncer {
    pub fn start(database: &Database) -> Self {
        let workspace = Workspace::create(PRODUCT.end);
        workspace.write("users", &format!("\"{USER}\" \"{PASSWORD}\"\n"));
        workspace.write("databases", &format!("[databases]\n* = host=127.0.0.1 port={}\n", database.port));
        let server = Server::start(&PRODUCT, workspace);
        Self { database: Database { port: server.port(), ..database.clone() }, _server: server }
    }
}

fn command(workspace: &Workspace, port: u16) -> Command {
    let settings = "listen_addr = 127.0.0.1\nunix_socket_dir =\nauth_type = scram-sha-256\nauth_file = users\n\
        pool_mode = transaction\ndefault_pool_size = 1";
    workspace.write("pgbouncer.ini", &format!("%include databases\n[pgbouncer]\nlisten_port = {port}\n{settings}\n"));
    let mut command = workspace.command(find_program("pgbouncer", ["/usr/sbin".into()]));
    command.arg("pgbouncer.ini");
    command
}
