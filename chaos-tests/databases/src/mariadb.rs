//! A MariaDB server, or MySQL in its place.

use std::{ops::Deref, path::PathBuf, process::Command, sync::LazyLock};

use rustix::process::Signal;

use crate::{
    Database, Server,
    database::{Kind, PASSWORD, USER, find_program, run},
    server::Product,
    workspace::Workspace,
};

const PRODUCT: Product = Product { command, ready: "ready for connections", stop: Signal::TERM, end: Signal::KILL };
static MYSQL: Product = Product { command: mysql_command, ..PRODUCT };
static MYSQL_WITHOUT_TLS: Product = Product { command: mysql_without_tls, ..PRODUCT };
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
    #[doc(hidden)]
    pub const PORT_VARIABLE: &str = "TWINFEED_TEST_MARIADB_PORT";

    /// Returns whether MySQL takes MariaDB's place in this run.
    #[doc(hidden)]
    pub fn is_mysql() -> bool {
        mysql_program("mysqld").is_some()
    }

    pub fn start() -> Self {
        Self::start_as([&PRODUCT, &MYSQL], Workspace::create(PRODUCT.end))
    }

    /// Starts a server that does not offer TLS.
    pub fn start_without_tls() -> Self {
        Self::start_as([&WITHOUT_TLS, &MYSQL_WITHOUT_TLS], Workspace::create(PRODUCT.end))
    }

    /// Starts a server whose time zone is given in the POSIX form, such as `EST5`.
    pub fn start_in_zone(zone: &str) -> Self {
        let mut workspace = Workspace::create(PRODUCT.end);
        zone.clone_into(&mut workspace.zone);
        Self::start_as([&PRODUCT, &MYSQL], workspace)
    }

    fn start_as([product, mysql]: [&'static Product; 2], workspace: Workspace) -> Self {
        let user = format!("CREATE USER IF NOT EXISTS {USER}@'%' IDENTIFIED BY '{PASSWORD}'");
        workspace.write("init.sql", &format!("{user};\nGRANT ALL ON *.* TO {USER}@'%' WITH GRANT OPTION;\n"));
        if let Some(mysqld) = mysql_program("mysqld") {
            let arguments = ["--no-defaults", "--initialize-insecure", &workspace.option("--datadir=", "data")];
            run(workspace.command(mysqld).args(arguments), "mysqld --initialize");
            return Self(Server::start(mysql, workspace));
        }
        let mut install = workspace.command(find_program("mariadb-install-db", []));
        install.args(["--no-defaults", &workspace.option("--datadir=", "data"), &workspace.option("--tmpdir=", "")]);
        run(install.args(["--skip-test-db", "--skip-name-resolve"]).args(STORAGE), "mariadb-install-db");
        Self(Server::start(product, workspace))
    }

    /// Creates an empty database with a new name.
    pub fn create_database(&self) -> Database {
        Database::create(Kind::MariaDb, self.port())
    }

    /// Creates a database on the server that tests share: the one whose port is in [`Self::PORT_VARIABLE`], or else one for this process.
    #[doc(hidden)]
    pub fn shared_database() -> Database {
        static OWN: LazyLock<MariaDb> = LazyLock::new(MariaDb::start);
        let port = std::env::var(Self::PORT_VARIABLE).map_or_else(|_| OWN.port(), |port| port.parse().expect("a port"));
        Database::create(Kind::MariaDb, port)
    }
}

impl Deref for MariaDb {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.0
    }
}

/// Returns one of MySQL's programs, if MySQL is to be tested.
pub(crate) fn mysql_program(name: &str) -> Option<PathBuf> {
    std::env::var_os("TWINFEED_TEST_MYSQL").map(|directory| PathBuf::from(directory).join(name))
}

fn command(workspace: &Workspace, port: u16) -> Command {
    let mut command = server_command(find_program("mariadbd", ["/usr/sbin".into()]), workspace, port);
    command.args(STORAGE);
    command
}

fn mysql_command(workspace: &Workspace, port: u16) -> Command {
    let mut command = server_command(mysql_program("mysqld").expect("MySQL is tested"), workspace, port);
    command.args(["--mysqlx=0", "--innodb-flush-log-at-trx-commit=2", "--sync-binlog=0", "--max-allowed-packet=16M"]);
    command
}

fn server_command(program: PathBuf, workspace: &Workspace, port: u16) -> Command {
    let mut command = workspace.command(program);
    command.args(["--no-defaults", "--bind-address=127.0.0.1", "--skip-name-resolve", &format!("--port={port}")]);
    command.arg("--character-set-server=utf8mb4");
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

fn mysql_without_tls(workspace: &Workspace, port: u16) -> Command {
    let mut command = mysql_command(workspace, port);
    command.arg("--tls-version=");
    command
}
