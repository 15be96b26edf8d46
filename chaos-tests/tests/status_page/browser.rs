//! A headless Chromium, driven over the DevTools protocol like a user would: it finds controls by name, clicks, types and
//! reads visible text. It records all errors and warnings of the browser.

use std::{
    net::TcpStream,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::{self, Message, WebSocket};
use twinfeed_chaos::harness::{Process, wait_for};

/// The browser's command name on different systems.
const COMMANDS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];
/// Timeout of every wait. A browser and a cluster that start together are slow.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Script that clicks the usable control with this name, preferring an open dialog. It is one step, as the page may change at any time.
const PRESS: &str = r#"(name) => {
  const around = [...document.querySelectorAll("dialog[open]")].pop() ?? document;
  const called = (one) => (one.getAttribute("aria-label") ?? one.labels?.[0]?.textContent ?? one.textContent).trim();
  const all = [...around.querySelectorAll("a, button, input, select, textarea")];
  const found = all.find((one) => called(one) === name && one.checkVisibility() && !one.disabled);
  if (!found) return false;
  found.scrollIntoView({ block: "center" });
  const { x, y, width, height } = found.getBoundingClientRect();
  if (!found.contains(document.elementFromPoint(x + width / 2, y + height / 2))) return false;
  found.focus();
  found.click();
  return true;
}"#;

/// Viewport size and colour scheme.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Screen {
    pub(crate) width: u32,
    pub(crate) height: u32,
    pub(crate) is_dark: bool,
}

/// One tab.
pub(crate) struct Browser {
    socket: WebSocket<TcpStream>,
    /// The tab's session id; empty for calls to the browser itself.
    session: String,
    calls: u64,
    complaints: Vec<String>,
    process: Process,
}

/// Returns the command of an installed browser.
pub(crate) fn installed() -> Option<&'static str> {
    let runs = |command: &&str| {
        let mut version = Command::new(command);
        version
            .arg("--version")
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
            .is_ok_and(|status| status.success())
    };
    COMMANDS.into_iter().find(runs)
}

impl Browser {
    /// Starts a browser that can reach only this machine, with its profile in `dir`.
    pub(crate) fn start(dir: &Path) -> Result<Self> {
        let profile = dir.join("browser");
        // The browser exits with the test, even if the test is killed.
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", installed().context("no Chromium is installed")?]);
        command.args(["--headless=new", "--remote-debugging-port=0", "--disable-gpu", "--no-first-run"]);
        command.args(["--disable-background-networking", "--disable-component-update", "--disable-dev-shm-usage"]);
        command.args(["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--lang=en"]);
        // The sandbox does not work for root, and the browser only loads our own pages.
        command.arg("--no-sandbox").arg(format!("--user-data-dir={}", profile.display())).arg("about:blank");
        let process = Process::start("browser", dir, &mut command)?;
        let address = wait_for("the browser", TIMEOUT, || {
            let text = std::fs::read_to_string(profile.join("DevToolsActivePort")).ok()?;
            text.split_once('\n').map(|(port, path)| (format!("127.0.0.1:{port}"), path.trim().to_owned()))
        });
        let (address, path) = address.with_context(|| process.log_tail())?;
        let stream = TcpStream::connect(&address)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let (socket, _) =
            tungstenite::client(format!("ws://{address}{path}"), stream).map_err(|error| anyhow!("{error}"))?;
        let mut browser = Self { socket, session: String::new(), calls: 0, complaints: Vec::new(), process };
        let tab = browser.call("Target.createTarget", json!({"url": "about:blank"}))?;
        let attached = json!({"targetId": tab["targetId"], "flatten": true});
        browser.session = text(&browser.call("Target.attachToTarget", attached)?["sessionId"])?;
        for domain in ["Runtime.enable", "Log.enable", "Page.enable"] {
            browser.call(domain, json!({}))?;
        }
        Ok(browser)
    }

    pub(crate) fn open(&mut self, url: &str) -> Result<()> {
        let opened = self.call("Page.navigate", json!({"url": url}))?;
        ensure!(opened["errorText"].is_null(), "{url}: {}", opened["errorText"]);
        Ok(())
    }

    pub(crate) fn set_screen(&mut self, screen: Screen) -> Result<()> {
        let Screen { width, height, is_dark } = screen;
        let size = json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        self.call("Emulation.setDeviceMetricsOverride", size)?;
        let scheme = if is_dark { "dark" } else { "light" };
        let features = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
        self.call("Emulation.setEmulatedMedia", features).map(drop)
    }

    /// Waits until a text is visible on the page.
    pub(crate) fn read(&mut self, text: &str) -> Result<()> {
        self.wait(&format!("document.body.innerText.includes({})", json!(text)))
    }

    /// Waits until an expression is true.
    pub(crate) fn wait(&mut self, expression: &str) -> Result<()> {
        // Evaluation fails while a page is loading, so errors are retried.
        let waited =
            wait_for(expression, TIMEOUT, || self.evaluate(expression).is_ok_and(|value| value == true).then_some(()));
        waited.map_err(|error| {
            let page = self.evaluate("document.body.innerText").unwrap_or_default();
            error.context(format!("the page shows: {}", page.as_str().unwrap_or("nothing")))
        })
    }

    /// Clicks the control with this name, once nothing covers it.
    pub(crate) fn press(&mut self, name: &str) -> Result<()> {
        self.wait(&format!("({PRESS})({})", json!(name)))
            .with_context(|| format!("no clickable control is named `{name}`"))
    }

    /// Replaces the text in the field of this name.
    pub(crate) fn fill(&mut self, name: &str, text: &str) -> Result<()> {
        self.press(name)?;
        self.evaluate("document.activeElement.select()")?;
        self.call("Input.insertText", json!({"text": text})).map(drop)
    }

    /// Evaluates an expression, awaiting it if it is a promise.
    pub(crate) fn evaluate(&mut self, expression: &str) -> Result<Value> {
        let asked = json!({"expression": expression, "awaitPromise": true, "returnByValue": true});
        let mut answer = self.call("Runtime.evaluate", asked)?;
        let thrown = &answer["exceptionDetails"];
        ensure!(thrown.is_null(), "{thrown}");
        Ok(answer["result"]["value"].take())
    }

    /// Takes a screenshot, as PNG.
    pub(crate) fn screenshot(&mut self) -> Result<Vec<u8>> {
        let picture = self.call("Page.captureScreenshot", json!({"format": "png"}))?;
        Ok(BASE64_STANDARD.decode(text(&picture["data"])?)?)
    }

    /// Returns the errors and warnings since the previous call.
    pub(crate) fn take_errors(&mut self) -> Result<Vec<String>> {
        // A round trip ensures that all earlier events have been received.
        self.evaluate("1")?;
        Ok(std::mem::take(&mut self.complaints))
    }

    fn call(&mut self, method: &str, params: Value) -> Result<Value> {
        self.calls += 1;
        let mut message = json!({"id": self.calls, "method": method, "params": params});
        if !self.session.is_empty() {
            message["sessionId"] = json!(self.session);
        }
        self.socket.send(Message::text(message.to_string())).with_context(|| method.to_owned())?;
        loop {
            let Message::Text(received) = self.socket.read().with_context(|| format!("no answer to {method}"))? else {
                continue;
            };
            let mut received: Value = serde_json::from_str(&received)?;
            if received["id"] == self.calls {
                ensure!(received["error"].is_null(), "{method}: {}", received["error"]);
                return Ok(received["result"].take());
            }
            self.complaints.extend(error_of(&received));
        }
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Close it gracefully: if killed, it would leave children writing to a directory that is being removed.
        self.session.clear();
        let closed = self.call("Browser.close", json!({})).and_then(|_| self.process.wait(TIMEOUT));
        if let Err(error) = closed {
            eprintln!("cannot close the browser: {error:#}");
        }
    }
}

fn text(value: &Value) -> Result<String> {
    value.as_str().map(str::to_owned).with_context(|| format!("no text: {value}"))
}

/// Extracts an error or warning of a script, the network or the browser, including content security policy violations.
fn error_of(event: &Value) -> Option<String> {
    let params = &event["params"];
    let is_bad = |level: &Value| matches!(level.as_str(), Some("error" | "warning" | "assert"));
    match event["method"].as_str()? {
        "Runtime.exceptionThrown" => Some(params["exceptionDetails"].to_string()),
        "Runtime.consoleAPICalled" if is_bad(&params["type"]) => Some(params["args"].to_string()),
        "Log.entryAdded" if is_bad(&params["entry"]["level"]) => {
            let entry = &params["entry"];
            Some(format!("{}: {} {}", entry["source"], entry["text"], entry["url"]))
        }
        _ => None,
    }
}
