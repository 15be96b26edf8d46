//! Many connectors, each with its own topic, which share writers. Measures how soon all are redundant, their latency and
//! the nodes' resource use, and what happens to them when a node dies.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rand::rngs::StdRng;

use super::calm::latency;
use crate::{
    harness::{FeedOptions, ReaderBooks, exposition, let_pass, numbers},
    invariants::Invariant,
    stage::{QUIET, Roles, Stage, StageOptions},
    story::{Facts, Scale, Story},
};

pub(super) enum ManyStreams {
    /// No fault.
    Calm,
    /// No fault, and all feeds but one are silent.
    Idle,
    /// Kills the node that owns the main stream and a third of the others.
    KillOwner,
    /// Like `KillOwner`, with streams created on a running feed. Each is checked from its own first record.
    CreatedOnRunningFeed,
    /// Drains that node instead.
    Drained,
    /// Like `Idle`, but the leader is killed and restarted, and then all nodes are restarted.
    Restarted,
    /// Like `Restarted`, with stopped connectors.
    Declared,
}

/// Messages per second of each stream.
const RATE: u64 = 20;
const MEASURED: Duration = Duration::from_secs(20);
const MEASURED_IN_FULL: Duration = Duration::from_secs(600);
const REDUNDANT_AGAIN_MAX: Duration = Duration::from_secs(120);
const RESTARTED_MAX: Duration = Duration::from_secs(600);

impl ManyStreams {
    /// Returns the number of connectors besides the main one.
    fn others(&self, scale: Scale) -> usize {
        match self {
            Self::Calm | Self::Idle | Self::Restarted | Self::Declared => scale.pick(7, 99),
            Self::KillOwner | Self::CreatedOnRunningFeed | Self::Drained => scale.pick(49, 99),
        }
    }

    fn is_quiet(&self) -> bool {
        matches!(self, Self::Idle | Self::Restarted | Self::Declared)
    }
}

impl Story for ManyStreams {
    fn facts(&self) -> Facts {
        let facts = match self {
            Self::Calm => Facts::new("many-streams", &[], "no fault: many connectors, each with its own topic"),
            Self::Idle => Facts::new("idle-streams", &[], "no fault: many connectors with silent feeds"),
            Self::KillOwner => {
                let tells = "kill -9 of a node that owns a third of many streams, which share writers";
                Facts { silence_ms_max: Some(2_000), needs_all: true, ..Facts::new("kill-owner-of-many", &[1], tells) }
            }
            Self::CreatedOnRunningFeed => {
                let tells = "many streams are created on a running feed, then kill -9 of a node that owns a third";
                Facts { needs_all: true, ..Facts::new("created-on-running-feed", &[1], tells) }
            }
            Self::Drained => Facts::new("drain-of-many", &[], "a node that owns a third of many streams is drained"),
            Self::Restarted => {
                let tells = "many connectors with silent feeds; the leader dies, then all nodes are restarted";
                Facts { invariants: Invariant::REPORTED, ..Facts::new("restart-of-many", &[], tells) }
            }
            Self::Declared => {
                let tells = "many stopped connectors; the leader dies, then all nodes are restarted";
                Facts { invariants: Invariant::REPORTED, ..Facts::new("restart-of-declared", &[], tells) }
            }
        };
        Facts { faults_per_stage: 1, ..facts }
    }

    fn stage_at(&self, scale: Scale, _seed: u64) -> Result<StageOptions> {
        let (sharing, declared) = (self.others(scale), matches!(self, Self::Declared));
        let mut feed = FeedOptions { rate: Some(RATE), ..FeedOptions::default() };
        let quiet = self.is_quiet();
        if quiet {
            feed.more = vec!["--paths".to_owned(), format!("a,b,{}", QUIET.join(","))];
        }
        let mut options = StageOptions { feed, sharing, declared, quiet, ..StageOptions::default() };
        if matches!(self, Self::CreatedOnRunningFeed) {
            (options.on_running_feed, options.feed.repeats) = (true, 0.0);
        } else {
            options.feed.subscribers = 2 * options.running();
        }
        Ok(options)
    }

    fn fault(&self, stage: &mut Stage, _random: &mut StdRng) -> Result<()> {
        match self {
            Self::Calm => {
                let audience = stage.audience()?;
                measure(stage)?;
                stage.seen.figures.extend(audience.leave()?.latencies());
                Ok(())
            }
            Self::Idle => measure(stage),
            Self::Restarted => restart(stage, 1 + stage.seen.further_connectors),
            Self::Declared => restart(stage, 1),
            Self::KillOwner => lose_owner(stage, kill),
            Self::CreatedOnRunningFeed => {
                // Every stream is redundant by now, so it has started.
                let first_max = stage.feed.ledger()?.sent();
                let outcome = lose_owner(stage, kill);
                outcome.and(verify_numbers(stage, first_max))
            }
            Self::Drained => lose_owner(stage, drain),
        }
    }

    fn epilogue(&self, stage: &mut Stage) -> Result<()> {
        if self.is_quiet() || matches!(self, Self::CreatedOnRunningFeed) { Ok(()) } else { stage.compare_streams() }
    }
}

/// Takes the owner away with `go`, then measures each of its streams' silence and the time until all are redundant again.
fn lose_owner(stage: &mut Stage, go: fn(&mut Stage, &Roles) -> Result<()>) -> Result<()> {
    let (audience, roles) = (stage.audience()?, stage.roles()?);
    let members = stage.cluster.admin.status()?.members;
    let owned = members.iter().find(|member| member.name == roles.owner).map_or(0, |member| member.owned);
    let began = Instant::now();
    go(stage, &roles)?;
    stage.cluster.wait_all_redundant(1 + stage.seen.further_connectors, REDUNDANT_AGAIN_MAX)?;
    stage.seen.figures.insert("redundant_again_ms".to_owned(), began.elapsed().as_millis() as f64);
    stage.seen.figures.insert("streams_moved".to_owned(), owned.into());
    stage.seen.figures.extend(audience.leave()?.silences(owned as usize));
    Ok(())
}

/// Ends the feed, and counts what each further stream has lost, duplicated or reordered from its first record on.
fn verify_numbers(stage: &mut Stage, first_max: u64) -> Result<()> {
    stage.feed.finish()?;
    stage.feed.wait_finished(REDUNDANT_AGAIN_MAX)?;
    let (last, streams) = (stage.feed.ledger()?.sent() - 1, stage.seen.further_connectors);
    let mut topics = stage.topics();
    topics.remove(&stage.topic);
    let written = numbers(stage.kafka.direct(), &topics, streams, last)?;
    if written.len() != streams {
        stage.found(format!("{streams} connectors wrote {} streams", written.len()));
    }
    let mut out_of_order = 0_u32;
    for ((topic, _), numbers) in written {
        let mut books = ReaderBooks::of_numbers(&numbers, first_max, last);
        let ReaderBooks { lost, duplicated, reordered, .. } = books;
        if lost + duplicated + reordered > 0 {
            books.findings.push(format!("{topic}: lost={lost} duplicated={duplicated} reordered={reordered}"));
        }
        out_of_order += u32::from(reordered > 0);
        stage.seen.books = std::mem::take(&mut stage.seen.books).and(books);
    }
    stage.seen.figures.insert("streams_out_of_order".to_owned(), out_of_order.into());
    Ok(())
}

fn kill(stage: &mut Stage, roles: &Roles) -> Result<()> {
    stage.fault(&format!("kill {}", roles.owner));
    stage.cluster.kill(&roles.owner)?;
    stage.wait_new_owner(roles.epoch)?;
    stage.wait_down(&roles.owner)?;
    stage.cluster.start_node(&roles.owner)
}

fn drain(stage: &mut Stage, roles: &Roles) -> Result<()> {
    stage.fault(&format!("drain {}", roles.owner));
    let asked = Instant::now();
    stage.cluster.admin.drain(&roles.owner)?;
    stage.fault_over();
    stage.seen.figures.insert("drained_ms".to_owned(), asked.elapsed().as_millis() as f64);
    stage.cluster.admin.undrain(&roles.owner)
}

/// Kills the leader, then restarts all nodes, and measures both recoveries. `connectors` is the number of running ones.
fn restart(stage: &mut Stage, connectors: usize) -> Result<()> {
    let asked = Instant::now();
    stage.cluster.admin.status()?;
    let status_ms = asked.elapsed();
    let leader = stage.cluster.leader()?;
    stage.fault(&format!("kill the leader {leader}"));
    stage.cluster.kill(&leader)?;
    let killed = Instant::now();
    stage.wait_down(&leader)?;
    let led_again = killed.elapsed();
    stage.cluster.start_node(&leader)?;
    stage.cluster.wait_settled()?;
    stage.cluster.wait_all_redundant(connectors, RESTARTED_MAX)?;
    let redundant_again = killed.elapsed();
    let names: Vec<String> = stage.cluster.nodes.iter().map(|node| node.name.clone()).collect();
    stage.fault("SIGTERM of all nodes");
    names.iter().try_for_each(|name| stage.cluster.terminate(name).map(drop))?;
    let ended = Instant::now();
    names.iter().try_for_each(|name| stage.cluster.start_node(name))?;
    stage.cluster.wait_settled()?;
    let settled = ended.elapsed();
    stage.cluster.wait_all_redundant(connectors, RESTARTED_MAX)?;
    stage.fault_over();
    let figures = [
        ("status_ms", status_ms),
        ("led_again_ms", led_again),
        ("redundant_again_ms", redundant_again),
        ("restarted_ms", settled),
        ("redundant_after_restart_ms", ended.elapsed()),
    ];
    stage.seen.figures.extend(figures.map(|(name, took)| (name.to_owned(), took.as_millis() as f64)));
    Ok(())
}

fn measure(stage: &mut Stage) -> Result<()> {
    stage.fault("none");
    let (term, before) = (term(stage)?, latency(stage)?);
    let (cpu_seconds, since) = (stage.cluster.total("process_cpu_seconds_total")?, Instant::now());
    let_pass(stage.scale.pick(MEASURED, MEASURED_IN_FULL));
    let memory_mb = stage.cluster.memory_mb();
    let cores = (stage.cluster.total("process_cpu_seconds_total")? - cpu_seconds) / since.elapsed().as_secs_f64();
    let measured = latency(stage)?.since(&before);
    let figures = [
        ("node_millicores", Some((cores * 1e3).round())),
        ("latency_p50_ms", measured.quantile_ms(0.5)),
        ("latency_p99_ms", measured.quantile_ms(0.99)),
        ("threads", stage.cluster.total("process_threads").ok()),
        ("memory_mb", Some(memory_mb)),
    ];
    for (name, figure) in figures {
        stage.seen.figures.extend(figure.map(|figure| (name.to_owned(), figure)));
    }
    // Scrape one node at a time, as Prometheus does.
    for node in &stage.cluster.nodes {
        let asked = Instant::now();
        let bytes = exposition(&node.http)?.len() as f64;
        for (name, figure) in [("scrape_ms", asked.elapsed().as_secs_f64() * 1e3), ("scrape_mb", bytes / 1e6)] {
            let largest = stage.seen.figures.entry(name.to_owned()).or_default();
            *largest = largest.max((figure * 100.0).round() / 100.0);
        }
    }
    let now = self::term(stage)?;
    if now != term {
        stage.found(format!("the term went from {term} to {now} under load"));
    }
    Ok(())
}

fn term(stage: &Stage) -> Result<u64> {
    let status = stage.cluster.admin.status()?;
    ensure!(!status.leader.is_empty(), "no leader");
    Ok(status.term)
}
