//! Control characters in what the page shows are escaped, so that they cannot reorder or hide the page's own text.

use anyhow::{Result, ensure};
use serde_json::json;

use super::PageFixture;

/// A right-to-left override, an isolate, a mark, and a C1 control character; and how the page shows them.
const CONTROLS: &str = "\u{202e}\u{2067}\u{61c}\u{9b}";
const ESCAPED: &str = r"\u202e\u2067\u061c\u009b";

/// Counts such characters in the title, and in all text and attributes.
const COUNT: &str = r"(document.documentElement.outerHTML.match(/[\u202e\u2067\u061c\u009b]/g) ?? []).length";

impl PageFixture {
    /// Opens a stream with such characters in its name, its configuration and its events.
    pub(super) fn sees_control_characters_escaped(&mut self) -> Result<()> {
        let name = "mirror\u{202e}name";
        let config = [self.feeds[1].connector("mirror"), vec![("websocket.subscription.message", CONTROLS.to_owned())]];
        self.cluster.admin.create(name, &config.concat())?;
        self.browser.press("Twinfeed")?;
        self.browser.press(r"mirror\u202ename")?;
        self.browser.read(ESCAPED)?;
        self.browser.read("audit.change")?;
        let found = self.browser.evaluate(COUNT)?;
        ensure!(found == json!(0), "{found} control characters are not escaped");
        self.expect_only_errors("")
    }
}
