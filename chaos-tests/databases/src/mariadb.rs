//! A MariaDB server.

use std::{ops::Deref, process::Command};

use rustix::process::Signal;

use crate::{
    Database, Server,
    database::{Kind, PASSWORD, USER, find_program, run},
    server::Product,
    workspace::Workspace,
};

const PRODUCT: Product = Product { command, ready: "ready for connections", stop: Signal::TERM, end: Signal::KILL };
static WITHOUT_TLS: Product = Product { command: command_without_tls, ..PRODUCT };

/// Small files make the start quick. The log is written at each commit but not synced, which survives a crash of the process.
const STORAGE: [&str; 5] = [
    "--innodb-log-file-size=16M",
    "--innodb-buffer-pool-size=64M",
    "--innodb-flush-log-at-trx-commit=2",
    "--innodb-use-native-aio=0",
    "--debug-no-sync",
];

/// A MariaDB server. [`Server`] has the methods that stop and start it.
pub struct MariaDb(Server);

impl MariaDb {
    pub fn start() -> Self {
        Self::start_as(&PRODUCT)
    }

    /// Starts a server that does not offer TLS.
    pub fn start_without_tls() -> Self {
        Self::start_as(&WITHOUT_TLS)
    }

    fn start_as(product: &'static Product) -> Self {
        let workspace = Workspace::create(product.end);
        let mut install = workspace.command(find_program("mariadb-install-db", []));
        install.args(["--no-defaults", &workspace.option("--datadir=", "data"), &workspace.option("--tmpdir=", "")]);
        run(install.args(["--skip-test-db", "--skip-name-resolve"]).args(STORAGE), "mariadb-install-db");
        let grant = format!("GRANT ALL ON *.* TO {USER}@'%' IDENTIFIED BY '{PASSWORD}' WITH GRANT OPTION;\n");
        workspace.write("init.sql", &grant);
        Self(Server::start(product, workspace))
    }

    /// Creates an empty database with a new name.
    pub fn create_database(&self) -> Database {
        let name = self.next_database_name();
        let existing = Database { kind: Kind::MariaDb, port: self.port(), name: "mysql".to_owned() };
        existing.sql(&format!("CREATE DATABASE {name}"));
        Database { name, ..existing }
    }
}

impl Deref for MariaDb {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.0
    }
}

fn command(workspace: &Workspace, port: u16) -> Command {
    let mut command = workspace.command(find_program("mariadbd", ["/usr/sbin".into()]));
    command.args(["--no-defaults", "--bind-address=127.0.0.1", "--skip-name-resolve", &format!("--port={port}")]);
    command.args(["--character-set-server=utf8mb4"]).args(STORAGE);
    let files = [
        ("--datadir=", "data"),
        ("--tmpdir=", ""),
        ("--socket=", "socket"),
        ("--init-file=", "init.sql"),
        ("--ssl-ca=", "ca.pem"),
        ("--ssl-cert=", "server.pem"),
        ("--ssl-key=", "server.key"),
    ];
    command.args(files.map(|(option, name)| workspace.option(option, name)));
    command
}

fn command_without_tls(workspace: &Workspace, port: u16) -> Command {
    let mut command = command(workspace, port);
    command.arg("--skip-ssl");
    command
}
