//! A market on the page: its row, its gaps, its calendar and its messages; and a connector that is made from a recipe.

use std::{fs, process::Command, time::Duration};

use anyhow::{Result, ensure};
use serde_json::json;
use twinfeed_chaos::harness::{Process, binary, http, sleep_for};

use super::{DESK, NIGHT, OTHERS, PHONE, PageFixture, RECOVERY_MAX, tasks::MARKUP};

/// Draws the calendar of a stream that was created at noon on Wednesday, 7 January 1970, and is eight days old.
const EIGHT_DAYS: &str = "import('./calendar.js').then(({ calendar, DAY_MS }) => {
  const periods = [
    ['complete', 6.5, 8], ['gap', 8, 9], ['complete', 9, 10.2], ['filled', 10.2, 10.3], ['complete', 10.3, 11.5],
    ['unknown', 11.5, 11.6, { unknown_reason: 'no_evidence' }], ['complete', 11.6, 13, { expired: true }], ['complete', 13, 14.4],
    ['unknown', 14.4, 14.5, { unknown_reason: 'not_recorded_yet' }],
  ].map(([state, from, to, rest]) => ({ state, from_ms: from * DAY_MS, to_ms: to * DAY_MS, ...rest }));
  const days = calendar({ periods, from_ms: 6.5 * DAY_MS, to_ms: 14.5 * DAY_MS }, null, () => {});
  document.querySelector('#coverage-days').replaceChildren(days);
  return [...days.children].slice(7).map((day) => day.querySelector('.word')?.textContent).join();
})";

impl PageFixture {
    pub(super) fn operates_a_market(&mut self) -> Result<()> {
        let mut command = Command::new(binary("twinfeed")?);
        let mut venue =
            Process::start("venue", self.cluster.dir(), command.args(["feed", "market", "--symbols", "40"]))?;
        let address = venue.stdout_line("listening")?;
        let (_, recipe) = self.cluster.wsctl("n1", None, "recipe show test-market")?;
        let recipe = recipe.replace("127.0.0.1:9002", &address).replace("=market\n", "=spot\n");
        // Its gaps are too old at once to be filled without a request.
        let definition = recipe.replace("connection=200", "connection=39") + "twinfeed.backfill.age.max.ms=1000\n";
        fs::write(self.cluster.dir().join("spot.properties"), definition)?;
        let (code, printed) = self.cluster.wsctl("n1", None, "apply -f spot.properties --wait")?;
        ensure!(code == 0, "{printed}");
        self.cluster.wait_all_redundant(2 + OTHERS.len(), RECOVERY_MAX)?;
        self.visit("n1")?;
        self.browser.read("40 symbols in 2 connectors")?;
        self.browser.wait("!document.querySelector('.streams').innerText.includes('spot-1')")?;
        for path in ["/down", "/up"] {
            sleep_for(Duration::from_secs(3));
            http::send(&address, &http::Request { method: "POST", ..http::Request::get(path) })?;
        }
        self.browser.read("spot-1 has 1 open gap, from")?;
        self.browser.wait("document.querySelector('#health').innerText.includes('2 open gaps')")?;
        self.browser.press("spot")?;
        self.browser.wait("document.querySelectorAll('.streams .member').length === 2")?;
        self.browser.wait("((list) => list.scrollHeight > list.clientHeight)(document.querySelector('#events'))")?;
        self.check_accessibility("a market with gaps", &[DESK, PHONE])?;
        self.fills_a_gap()?;
        self.reads_own_messages()?;
        self.browser.press("All connectors")?;
        self.picture("overview.png")?;
        self.fills_a_market()?;
        self.creates_a_market(&address)?;
        self.creates_from_a_recipe(&address)?;
        self.expect_only_errors("")
    }

    /// One of the two connectors still has the gap.
    fn fills_a_market(&mut self) -> Result<()> {
        self.browser.press("Details of spot")?;
        self.browser.read("40 of 40 symbols shown")?;
        self.browser.wait("document.querySelector('#market-days button.bad') !== null")?;
        self.browser.wait("document.querySelectorAll('#market-timeline .kind.bad').length === 1")?;
        self.browser.wait("document.querySelectorAll('#market-timeline li').length === 1")?;
        self.check_accessibility("a market", &[DESK, PHONE])?;
        self.browser.fill("Search the symbols", "s0040")?;
        self.browser.read("1 of 40 symbols shown")?;
        self.browser.press("Fill")?;
        self.browser.press("Fill")?;
        self.browser
            .wait("document.querySelector('dialog [role=status]')?.innerText.includes('of 39 symbols done')")?;
        self.browser.read("written from the archive.")?;
        self.browser.read("0 open gaps")?;
        self.browser.press("All connectors")
    }

    fn creates_a_market(&mut self, address: &str) -> Result<()> {
        self.chooses_a_recipe("test-market", "all symbols of the venue")?;
        self.check_accessibility("the form of a market", &[DESK, PHONE])?;
        self.browser.fill("Name", "few")?;
        self.browser.fill("Topic", "few")?;
        self.browser.fill("Symbols", "S0001,<b>S0002")?;
        let (_, recipe) = self.cluster.wsctl("n1", None, "recipe show test-market")?;
        let urls = recipe.lines().filter(|line| line.contains(".url=") && !line.starts_with("twinfeed.market."));
        self.browser.fill("Other keys", &Vec::from_iter(urls).join("\n").replace("127.0.0.1:9002", address))?;
        self.browser.press("Create")?;
        self.browser.read("\"<b>S0002\" is not a symbol")?;
        self.expect_only_errors("400")?;
        self.browser.fill("Symbols", "S0001,S0002")?;
        self.browser.press("Create")?;
        self.browser.read("2 symbols in 1 connector")?;
        self.browser.press("All connectors")
    }

    fn chooses_a_recipe(&mut self, recipe: &str, shown: &str) -> Result<()> {
        self.browser.press("Create connector")?;
        self.browser.wait("document.querySelectorAll('#field-class optgroup').length === 2")?;
        let select = format!("Object.assign(document.querySelector('#field-class'), {{ value: '{recipe}' }})");
        self.browser.evaluate(&format!("{select}.dispatchEvent(new Event('change'))"))?;
        self.browser.read(shown)
    }

    fn fills_a_gap(&mut self) -> Result<()> {
        // The page's node must pass the request on.
        let standby = self.cluster.wait_redundant("spot-2")?.status.unwrap_or_default().standby;
        self.browser.open("about:blank")?;
        self.visit(&standby)?;
        self.browser.press("spot-2")?;
        self.browser.wait("document.querySelector('.calendar button.bad') !== null")?;
        let times =
            "[...document.querySelectorAll('#coverage .ends time:first-child, #facts time')].map((it) => it.dateTime)";
        self.browser.wait(&format!("{times}.length === 3 && {times}[0] === {times}[1]"))?;
        self.browser.evaluate("document.querySelector('.calendar button.bad').click()")?;
        self.browser.wait("document.querySelector('.calendar [aria-pressed=true]') !== null")?;
        self.browser.read("not subscribed")?;
        self.check_accessibility("a day with a gap", &[DESK, PHONE])?;
        self.picture("stream.png")?;
        self.browser.press("Fill")?;
        self.browser.press("Fill")?;
        self.browser.read("written from the archive.")?;
        self.browser.read("1 filled gap")?;
        let days = self.browser.evaluate(EIGHT_DAYS)?;
        ensure!(days == ",,partial,complete,gap,complete,filled,unknown,expired,complete,complete so far", "{days}");
        self.check_accessibility("a calendar", &[NIGHT, PHONE])
    }

    /// This connector has one of the topic's 40 symbols.
    fn reads_own_messages(&mut self) -> Result<()> {
        self.browser.press("Messages")?;
        self.browser.read("live, epoch ")?;
        self.browser.read("{\n  \"e\": \"trade\",\n")?;
        self.browser
            .wait("[...document.querySelectorAll('.records li')].every((it) => it.innerText.includes('key S0040'))")?;
        self.check_accessibility("messages", &[DESK, PHONE])?;
        self.browser.press("Close")
    }

    fn creates_from_a_recipe(&mut self, address: &str) -> Result<()> {
        self.chooses_a_recipe("kraken-book", "twinfeed.symbols")?;
        self.check_accessibility("a recipe", &[DESK, PHONE])?;
        let url = format!("ws://{address}/ws");
        self.browser.fill("WebSocket URL", &url)?;
        self.browser.wait(&format!("document.activeElement.value === {}", json!(url)))?;
        self.browser.fill("Other keys", &format!("{MARKUP}\u{202e}"))?;
        self.browser.press("Create")?;
        self.browser.read("kraken-book is created.")?;

        let mut expected = self.cluster.admin.connector("kraken-book")?.config;
        expected.insert("twinfeed.symbols".to_owned(), "SOL/USD".to_owned());
        ensure!(expected.remove("twinfeed.snapshot.match").is_some(), "{expected:?}");
        self.browser.press("Edit")?;
        self.browser.fill("twinfeed.symbols", "SOL/USD")?;
        self.browser.fill("twinfeed.snapshot.match", " ")?;
        self.browser.press("Review")?;
        self.browser.wait(
            "document.querySelectorAll('dialog tbody tr').length === 2 && !document.querySelector('dialog img')",
        )?;
        self.check_accessibility("the edit of a recipe", &[DESK, PHONE])?;
        self.browser.press("Apply")?;
        self.browser.read("kraken-book is configured.")?;
        let config = self.cluster.admin.connector("kraken-book")?.config;
        ensure!(config == expected, "{config:?}");
        Ok(())
    }
}
