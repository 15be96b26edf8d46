//! `with-servers COMMAND…`: runs a command with one Kafka, one PostgreSQL and one MariaDB, which the tests below it share.
//! Without it, each test process starts its own.

use std::{
    env,
    process::{Command, ExitCode},
};

use anyhow::{Context as _, Result};
use twinfeed_chaos::broker::{ADDRESS_VARIABLE, Broker};
use twinfeed_test_databases::{MariaDb, Postgres};

fn main() -> Result<ExitCode> {
    let mut arguments = env::args_os().skip(1);
    let mut command = Command::new(arguments.next().context("usage: with-servers COMMAND [ARGUMENT]...")?);
    let databases = std::thread::spawn(|| (Postgres::start(), MariaDb::start()));
    let broker = Broker::start()?;
    let (postgres, mariadb) = databases.join().ok().context("the databases did not start")?;
    command.args(arguments).env(ADDRESS_VARIABLE, broker.bootstrap());
    command.env(Postgres::PORT_VARIABLE, postgres.port().to_string());
    command.env(MariaDb::PORT_VARIABLE, mariadb.port().to_string());
    let status = command.status().with_context(|| format!("cannot run {command:?}"))?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
