//! One database on a server, and the command-line client that runs SQL in it.

use std::{
    hash::{BuildHasher, RandomState},
    io::{Seek, Write},
    path::{Path, PathBuf},
    process::Command,
};

/// The administrator of both servers.
pub(crate) const USER: &str = "twinfeed";
pub(crate) const PASSWORD: &str = "test-database-password";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Postgres,
    MariaDb,
}

/// A database. It is removed with its server.
#[derive(Debug, Clone)]
pub struct Database {
    pub(crate) kind: Kind,
    pub(crate) port: u16,
    pub(crate) name: String,
}

impl Database {
    /// Creates an empty database. Its name is random, because several processes can use one server.
    pub(crate) fn create(kind: Kind, port: u16) -> Self {
        let name = format!("test{}", RandomState::new().hash_one(port) as u32);
        let existing = if kind == Kind::Postgres { "postgres" } else { "mysql" };
        Self { kind, port, name: existing.to_owned() }.sql(&format!("CREATE DATABASE {name}"));
        Self { kind, port, name }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns `jdbc:postgresql://127.0.0.1:PORT/NAME` or `jdbc:mariadb://127.0.0.1:PORT/NAME`.
    pub fn jdbc_url(&self) -> String {
        let scheme = if self.kind == Kind::Postgres { "postgresql" } else { "mariadb" };
        format!("jdbc:{scheme}://127.0.0.1:{}/{}", self.port, self.name)
    }

    /// Returns the server's administrator, who may create less privileged users.
    pub fn user(&self) -> &'static str {
        USER
    }

    pub fn password(&self) -> &'static str {
        PASSWORD
    }

    /// Runs statements in one session, and returns their rows without the last line end. psql separates columns with `|`
    /// and prints nothing for a null; MariaDB's client uses a tab and `NULL`.
    pub fn sql(&self, statements: &str) -> String {
        let mut input = tempfile::tempfile().expect("a temporary file");
        input.write_all(statements.as_bytes()).and_then(|()| input.rewind()).expect("the temporary file is writable");
        let mut client = if self.kind == Kind::Postgres { self.psql() } else { self.mariadb() };
        let output = run(client.stdin(input), statements);
        output.strip_suffix('\n').unwrap_or(&output).to_owned()
    }

    /// Returns psql, logged in without TLS. It prints only rows, unaligned, and stops at the first error.
    pub fn psql(&self) -> Command {
        assert_eq!(self.kind, Kind::Postgres, "psql needs a PostgreSQL database");
        let mut command = Command::new(crate::postgres::program("psql"));
        command.args(["-X", "-q", "-A", "-t", "-w", "-v", "ON_ERROR_STOP=1", "-h", "127.0.0.1", "-U", USER]);
        command.args(["-p", &self.port.to_string(), "-d", &self.name]);
        command.env("PGPASSWORD", PASSWORD).env("PGSSLMODE", "disable").env("PGCLIENTENCODING", "UTF8");
        command.env("PGTZ", "UTC");
        command
    }

    /// Returns MariaDB's client, logged in without TLS. It prints only rows, unescaped, and stops at the first error.
    pub fn mariadb(&self) -> Command {
        assert_eq!(self.kind, Kind::MariaDb, "this client needs a MariaDB database");
        let mysql = crate::mariadb::mysql_program("mysql");
        let mut command = Command::new(mysql.as_deref().unwrap_or(Path::new("mariadb")));
        command.args(["--no-defaults", "--batch", "--raw", "--unbuffered", "--skip-column-names"]);
        if mysql.is_some() {
            command.args(["--ssl-mode=DISABLED", "--get-server-public-key"]);
        } else {
            command.arg("--skip-ssl");
        }
        command.arg("--init-command=SET time_zone = '+00:00'");
        command.args(["--default-character-set=utf8mb4", "--protocol=tcp", "-h", "127.0.0.1", "-u", USER]);
        command.args(["-P", &self.port.to_string(), &self.name]).env("MYSQL_PWD", PASSWORD);
        command
    }
}

/// Runs a command to its end, and returns its output. `what` describes it if it fails.
pub(crate) fn run(command: &mut Command, what: &str) -> String {
    let program = command.get_program().to_owned();
    let output = command.output().unwrap_or_else(|error| {
        panic!("cannot run {program:?}: {error}; install postgresql, mariadb-server-core and mariadb-client-core")
    });
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{what:.2000} failed: {}{text:.2000}", String::from_utf8_lossy(&output.stderr));
    text
}

/// Returns the first place that has the program: one of `directories`, then `PATH`.
pub(crate) fn find_program(name: &str, directories: impl IntoIterator<Item = PathBuf>) -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut candidates = directories.into_iter().chain(std::env::split_paths(&path)).map(|it| it.join(name));
    candidates.find(|it| it.is_file()).unwrap_or_else(|| Path::new(name).to_owned())
}
