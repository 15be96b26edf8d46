//! One subscription falls silent while the other continues: the server answers pings but sends nothing, or nothing of one
//! channel. Only comparing the two reveals it. The cluster must promptly report the stream as not redundant and reconnect
//! the subscription. Every other time the owner is also killed, and the resulting loss must be reported. A feed that
//! pauses as a whole, has a large constant skew, or sends per-connection messages must not trigger any of this.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rand::{RngExt as _, rngs::StdRng};

use crate::{
    fixture::{CONNECTOR, Fixture, FixtureOptions, Roles, wall_ms},
    harness::{FeedOptions, Ledger, sleep_for, wait_for},
    invariants::Invariant,
    observation::SilentSubscription as Seen,
    scenario::{Scale, Scenario, ScenarioInfo, Unproven, proof},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Silencing {
    /// The owner's subscription, which still receives its per-connection heartbeats.
    Owner,
    Standby,
    /// One of three channels, on either subscription.
    Channel,
    /// The whole feed pauses, and one subscription always lags by almost the whole span.
    Honest,
}

const CHANNELS: u32 = 3;
/// After keeping up for more than two seconds, a subscription is reconnected as promptly as the first time.
const KEPT_UP: Duration = Duration::from_millis(2_500);
/// Time within which a subscription that is behind must be reconnected.
const RECONNECT_MS_MAX: u64 = 10_000;
/// Status poll interval.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The span at quick and full scale; the longer one is the default.
const SPANS_MS: (u64, u64) = (5_000, 10_000);
/// At this rate, the skew stays below the 8,192 messages within which a joining subscription can align.
const HONEST_RATE: u64 = 500;
/// Flags for the per-connection messages that a silent subscription still receives.
const HEARTBEAT: [&str; 3] = ["--heartbeat-every-ms", "1000", "--answer"];

impl Scenario for Silencing {
    fn facts(&self) -> ScenarioInfo {
        let facts = match self {
            Self::Owner => {
                ScenarioInfo::new("silent-owner-line", &[41], "the owner's subscription falls silent but answers pings")
            }
            Self::Standby => ScenarioInfo::new(
                "silent-standby-line",
                &[41],
                "the standby's subscription falls silent but answers pings",
            ),
            Self::Channel => {
                ScenarioInfo::new("silent-channel", &[41], "one of three channels falls silent on one subscription")
            }
            Self::Honest => {
                let description =
                    "the feed pauses, with a skew of 90 % of the span and per-connection heartbeats: no false alarm";
                return ScenarioInfo { faults_per_stage: 2, ..ScenarioInfo::new("honest-silence", &[41], description) };
            }
        };
        // With and without a kill; for a channel, also on both the owner's and the standby's side.
        let faults_per_stage = if *self == Self::Channel { 4 } else { 2 };
        ScenarioInfo { invariants: Invariant::EXCUSED, faults_per_stage, ..facts }
    }

    fn stage_at(&self, scale: Scale, _seed: u64) -> Result<FixtureOptions> {
        let usual = FeedOptions::default();
        let feed = match self {
            Self::Owner => FeedOptions { more: HEARTBEAT.map(str::to_owned).into(), ..usual },
            Self::Standby => usual,
            Self::Channel => FeedOptions { more: vec!["--channels".to_owned(), CHANNELS.to_string()], ..usual },
            Self::Honest => FeedOptions {
                rate: Some(HONEST_RATE),
                skew_ms: honest_skew_ms(scale),
                more: HEARTBEAT.map(str::to_owned).into(),
                ..usual
            },
        };
        let mut connector = vec![("websocket.subscription.message", "subscribe".to_owned())];
        if *self == Self::Honest {
            connector.push(("twinfeed.dedup.span.ms", scale.pick(SPANS_MS.0, SPANS_MS.1).to_string()));
        }
        Ok(FixtureOptions { feed, connector, ..FixtureOptions::default() })
    }

    fn fault(&self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        if *self == Self::Honest { honest(fixture) } else { self.silence(fixture, random) }
    }
}

impl Silencing {
    fn silence(self, fixture: &mut Fixture, random: &mut StdRng) -> Result<()> {
        if fixture.faults() > 0 {
            sleep_for(KEPT_UP);
        }
        let roles = fixture.roles()?;
        let of_owner = match self {
            Self::Channel => (fixture.faults() / 2).is_multiple_of(2),
            _ => self == Self::Owner,
        };
        let path = path_of(fixture, if of_owner { &roles.owner } else { &roles.standby })?;
        let lasts = Duration::from_secs(fixture.scale.pick(15, 60));
        let kill_at = self.kills(fixture).then(|| match fixture.scale {
            // Late enough for the subscription to have reconnected and be silent again.
            Scale::Quick => Duration::from_millis(RECONNECT_MS_MAX + 2_000),
            Scale::Full => Duration::from_millis(random.random_range(1_000..50_000)),
        });
        let what = format!("{} of {path} ({}) is silent", self.part(), if of_owner { "owner" } else { "standby" });
        let killed =
            kill_at.map_or_else(String::new, |at| format!(", {} killed after {} ms", roles.owner, at.as_millis()));
        let before = fixture.feed.ledger()?;
        fixture.fault(&format!("{what} for {} s{killed}", lasts.as_secs()));
        match self {
            Self::Channel => fixture.feed.silence_channel(&path, random.random_range(0..CHANNELS))?,
            _ => fixture.feed.silence(&path)?,
        }
        let since = Instant::now();
        let silent_at_ms = wall_ms();
        let mut seen = Seen { what, skew_ms: FeedOptions::default().skew_ms, looks: Vec::new() };
        let (mut kill_at, killed_at) = (kill_at, kill_at);
        while since.elapsed() < lasts {
            fixture.poll_redundancy(&mut seen, since);
            if kill_at.take_if(|at| since.elapsed() >= *at).is_some() {
                kill(fixture, &roles)?;
            }
            sleep_for(POLL_INTERVAL);
        }
        let after = fixture.feed.ledger()?;
        self.prove(&path, &before, &after, lasts).context(Unproven)?;
        // After an early kill there is no other subscription to compare with, so no reconnect is expected.
        if killed_at.is_none_or(|at| at >= Duration::from_millis(RECONNECT_MS_MAX)) {
            check_reconnect(fixture, &after, &path, silent_at_ms);
        }
        ensure!(seen.looks.len() > 20, "the admin API answered only {} polls", seen.looks.len());
        fixture.seen.silent_lines.push(seen);
        fixture.feed.unsilence(&path)?;
        if !killed.is_empty() && !of_owner {
            // Messages that only the killed owner had may be lost. Another node now reads its side, so the period ends here.
            fixture.seen.excused.push((silent_at_ms.saturating_sub(250), wall_ms()));
        }
        fixture.fault_over();
        fixture.wait_progress()
    }

    /// Returns whether to kill the owner during this silence, which happens every other time.
    fn kills(self, fixture: &Fixture) -> bool {
        fixture.faults() % 2 == usize::from(self != Self::Standby)
    }

    fn part(self) -> &'static str {
        if self == Self::Channel { "one channel" } else { "the subscription" }
    }

    /// Proves that the subscription was sent nothing, or a third less, while the other was sent everything.
    fn prove(self, path: &str, before: &Ledger, after: &Ledger, lasts: Duration) -> Result<()> {
        let more = |of: &str| after.sent_on(of).saturating_sub(before.sent_on(of));
        let sent = more(path);
        let other_side = more(if path == "a" { "b" } else { "a" });
        // Allow for messages sent between the ledger snapshot and the command, and for several connections.
        let most = match self {
            Self::Channel => other_side * 9 / 10,
            _ => other_side / 10,
        };
        ensure!(sent <= most, "{path} was sent {sent} messages while it was silent, the other path {other_side}");
        ensure!(other_side as f64 > 100.0 * lasts.as_secs_f64(), "only {other_side} messages on the other path");
        Ok(())
    }
}

/// Returns the largest skew tested: 90 % of the span.
fn honest_skew_ms(scale: Scale) -> u64 {
    scale.pick(SPANS_MS.0, SPANS_MS.1) * 9 / 10
}

/// Pauses the whole feed. Neither subscription may be taken for silent, during the pause or after it, when one delivers
/// again and the other still lags by its usual skew.
fn honest(fixture: &mut Fixture) -> Result<()> {
    let lasts = Duration::from_secs(fixture.scale.pick(11, 60));
    let skew_ms = honest_skew_ms(fixture.scale);
    let before = fixture.feed.ledger()?;
    let mut calm = Seen { what: String::new(), skew_ms: 0, looks: Vec::new() };
    fixture.fault(&format!("the feed pauses for {} s, with a skew of {skew_ms} ms", lasts.as_secs()));
    fixture.feed.pause()?;
    let since = Instant::now();
    let mut sent = None;
    // Observe the pause, and then until the lagging subscription delivers again.
    while since.elapsed() < lasts + Duration::from_millis(skew_ms + 2_000) {
        if sent.is_none() && since.elapsed() >= lasts {
            sent = Some(fixture.feed.ledger()?.sent());
            fixture.feed.resume()?;
        }
        fixture.poll_redundancy(&mut calm, since);
        sleep_for(POLL_INTERVAL);
    }
    fixture.fault_over();
    let after = fixture.feed.ledger()?;
    // Allow for messages sent between the ledger snapshot and the pause command.
    proof(sent.is_some_and(|sent| sent < before.sent() + HONEST_RATE), "the feed did not pause")?;
    ensure!(after.sent() > before.sent() + 4 * HONEST_RATE, "the feed did not resume");
    if let Some(wrong) = calm.looks.iter().find(|poll| !poll.redundant) {
        fixture.add_finding(format!("a healthy feed was reported at risk {} ms after its pause began", wrong.after_ms));
    }
    let connections = |ledger: &Ledger| ["a", "b"].map(|path| ledger.of(path).count());
    if connections(&after) != connections(&before) {
        fixture.add_finding("a subscription of a healthy feed was reconnected".to_owned());
    }
    Ok(())
}

/// Kills the owner and restarts it once the others have noticed.
fn kill(fixture: &mut Fixture, roles: &Roles) -> Result<()> {
    fixture.cluster.kill(&roles.owner)?;
    fixture.wait_new_owner(roles.epoch)?;
    fixture.wait_down(&roles.owner)?;
    fixture.cluster.start_node(&roles.owner)
}

/// Returns the feed path that a node is subscribed to.
fn path_of(fixture: &Fixture, node: &str) -> Result<String> {
    wait_for("the subscription of a node", Duration::from_secs(10), || {
        let status = fixture.cluster.admin.connector(CONNECTOR).ok()?.status?;
        let its = status.subscriptions.into_iter().find(|subscription| subscription.node == node)?;
        its.url.rsplit('/').next().filter(|path| !path.is_empty()).map(str::to_owned)
    })
    .with_context(|| format!("{node} has none"))
}

/// Checks in the feed's ledger that the subscription reconnected in time.
fn check_reconnect(fixture: &mut Fixture, ledger: &Ledger, path: &str, silent_at_ms: u64) {
    let first = ledger.of(path).map(|connection| connection.connected_at_ms).find(|at_ms| *at_ms > silent_at_ms);
    match first.map(|at_ms| at_ms - silent_at_ms) {
        Some(after_ms) if after_ms <= RECONNECT_MS_MAX => {
            fixture.seen.figures.insert("connected_anew_ms".to_owned(), after_ms as f64);
        }
        Some(after_ms) => {
            fixture.add_finding(format!("{path} was reconnected only {after_ms} ms after it fell silent"))
        }
        None => fixture.add_finding(format!("{path} was not reconnected while it was silent")),
    }
}
