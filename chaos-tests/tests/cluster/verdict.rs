//! How errors of a scenario become verdicts, on a real cluster: which ones fail a run, which ones make it invalid, and that the topic is
//! verified in both cases.

use anyhow::{Result, bail};
use rand::rngs::StdRng;
use twinfeed_chaos::{
    fixture::Fixture,
    run::{self, Settings},
    scenario::{Scenario, ScenarioInfo, proof},
    verdict::{RunResult, Verdict},
};

/// A scenario that consists of one function.
struct Scripted(fn(&mut Fixture) -> Result<()>);

impl Scenario for Scripted {
    fn facts(&self) -> ScenarioInfo {
        ScenarioInfo::new("scripted", &[], "a scenario that ends with an error")
    }

    fn fault(&self, fixture: &mut Fixture, _random: &mut StdRng) -> Result<()> {
        self.0(fixture)
    }
}

/// Runs the scenario and checks that its topic was verified.
fn result(fault: fn(&mut Fixture) -> Result<()>) -> RunResult {
    let mut results = Vec::new();
    let settings = Settings { rate: 200, ..Settings::default() };
    run::run(&Scripted(fault), &settings, |result| results.push(result.clone()));
    let [result] = <[RunResult; 1]>::try_from(results).unwrap();
    assert!(result.sent > 0 && result.written == result.sent, "the topic was not verified: {}", result.line());
    result
}

fn kill_standby(fixture: &mut Fixture) -> Result<()> {
    let standby = fixture.roles()?.standby;
    fixture.fault("kill the standby");
    fixture.cluster.kill(&standby)
}

#[test]
fn an_error_after_a_fault_fails() {
    let result = result(|fixture| {
        kill_standby(fixture)?;
        bail!("no new standby")
    });
    assert_eq!(result.verdict, Verdict::Fail);
    assert_eq!(result.reasons[0], "no new standby");
}

#[test]
fn an_unproven_fault_is_invalid() {
    let result = result(|fixture| {
        fixture.fault("partition the network");
        proof(false, "no packet was dropped")
    });
    assert_eq!(result.verdict, Verdict::Invalid);
}

#[test]
fn an_unproven_fault_after_a_proven_one_fails() {
    let result = result(|fixture| {
        kill_standby(fixture)?;
        fixture.fault("partition the network");
        proof(false, "no packet was dropped")
    });
    assert_eq!(result.verdict, Verdict::Fail);
}
