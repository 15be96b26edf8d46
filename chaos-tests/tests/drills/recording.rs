//! deploy/record/compose.yaml records the test market into a dataset, and continues after `down` and `up`.

use std::{
    net::TcpListener,
    process::{Command, Output},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use twinfeed_chaos::harness::{sleep_for, wait_for};

use super::engine::{Engine, IMAGE};

const WITHIN: Duration = Duration::from_secs(300);
const VERIFY: &str = "exec -T export twinfeed export --into /var/lib/twinfeed/data --verify";

struct Project<'a> {
    engine: &'a Engine,
    port: u16,
}

impl Project<'_> {
    fn compose(&self, arguments: &str) -> Result<Output> {
        let mut command = self.engine.compose();
        command.env("TWINFEED_IMAGE", IMAGE).env("EVERY", "10s").env("PORT", self.port.to_string());
        command.arg("--file").arg(super::deploy("record/compose.yaml"));
        command.args(["--project-name", &format!("twinfeed-record-{}", std::process::id())]);
        Ok(command.args(arguments.split(' ')).output()?)
    }

    fn run(&self, arguments: &str) -> Result<()> {
        let output = self.compose(arguments)?;
        ensure!(output.status.success(), "compose {arguments}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Waits until the dataset is intact, all its trades are complete, and a day has this verdict on its books.
    fn wait_for_books(&self, verdict: &str) -> Result<()> {
        let mut printed = String::new();
        let result = wait_for("the dataset", WITHIN, || {
            sleep_for(Duration::from_secs(2));
            printed = String::from_utf8_lossy(&self.compose(VERIFY).ok()?.stdout).into_owned();
            let has_trades = printed.lines().all(|line| line.contains(": trades complete, "));
            (has_trades && printed.contains(&format!("books {verdict}"))).then_some(())
        });
        eprint!("{printed}");
        result
    }

    fn records_and_continues(&self) -> Result<()> {
        self.run("up --detach --no-build")?;
        self.wait_for_books("complete")?;
        let page = format!("http://127.0.0.1:{}/ui/", self.port);
        ensure!(Command::new("curl").args(["--silent", "--fail", &page]).output()?.status.success(), "no {page}");
        self.run("down")?;
        self.run("up --detach --no-build")?;
        // The archive has the trades of the pause, but not the updates of the books.
        self.wait_for_books("INCOMPLETE")
    }
}

pub(super) fn test(engine: &Engine) -> Result<()> {
    let project = Project { engine, port: TcpListener::bind("127.0.0.1:0")?.local_addr()?.port() };
    let result = project.records_and_continues().with_context(|| {
        let logs = project.compose("logs --no-color --tail 40").map(|output| output.stdout);
        String::from_utf8_lossy(&logs.unwrap_or_default()).into_owned()
    });
    result.and(project.run("down --volumes"))
}
