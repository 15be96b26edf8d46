//! How errors of a scenario become verdicts, on a real cluster: which ones fail a run, which ones are retried, and that the topic is
//! verified in both cases.

use anyhow::{Result, bail};
use rand::rngs::StdRng;
use twinfeed_chaos::{
    run::{self, Settings},
    stage::Stage,
    story::{Facts, Story, proof},
    verdict::{RunResult, Verdict},
};

/// A scenario that consists of one function.
struct Scripted(fn(&mut Stage) -> Result<()>);

impl Story for Scripted {
    fn facts(&self) -> Facts {
        Facts::new("scripted", &[], "a scenario that ends with an error")
    }

    fn fault(&self, stage: &mut Stage, _random: &mut StdRng) -> Result<()> {
        self.0(stage)
    }
}

/// Runs the scenario, with one retry if it is invalid, and checks that every run verified its topic.
fn results(fault: fn(&mut Stage) -> Result<()>) -> Vec<RunResult> {
    let mut results = Vec::new();
    let settings = Settings { rate: 200, ..Settings::default() };
    run::until_valid(&Scripted(fault), &settings, 2, |result| results.push(result.clone()));
    for result in &results {
        assert!(result.sent > 0 && result.written == result.sent, "the topic was not verified: {}", result.line());
    }
    results
}

fn verdicts(results: &[RunResult]) -> Vec<(Verdict, u64)> {
    results.iter().map(|result| (result.verdict, result.retries)).collect()
}

fn kill_standby(stage: &mut Stage) -> Result<()> {
    let standby = stage.roles()?.standby;
    stage.fault("kill the standby");
    stage.cluster.kill(&standby)
}

#[test]
fn an_error_after_a_fault_fails_and_is_not_retried() {
    let results = results(|stage| {
        kill_standby(stage)?;
        bail!("no new standby")
    });
    assert_eq!(verdicts(&results), [(Verdict::Fail, 0)]);
    assert_eq!(results[0].reasons[0], "no new standby");
}

#[test]
fn an_unproven_fault_is_invalid_and_the_retry_is_reported() {
    let results = results(|stage| {
        stage.fault("cut the network");
        proof(false, "no packet was dropped")
    });
    assert_eq!(verdicts(&results), [(Verdict::Invalid, 0), (Verdict::Invalid, 1)]);
    assert!(results[1].line().contains(" retries=1 "), "{}", results[1].line());
}

#[test]
fn an_unproven_fault_after_a_proven_one_fails() {
    let results = results(|stage| {
        kill_standby(stage)?;
        stage.fault("cut the network");
        proof(false, "no packet was dropped")
    });
    assert_eq!(verdicts(&results), [(Verdict::Fail, 0)]);
}
