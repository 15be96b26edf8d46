//! Tests of `supervise.rs`: policies, outcomes and stop order. Time is paused, so drain times cost nothing.

use std::{future::pending, sync::mpsc};

use super::*;

fn observed() -> (Supervisor, mpsc::Receiver<Ended>) {
    let (sender, receiver) = mpsc::channel();
    let observer: Observer = Box::new(move |ended| sender.send(ended.clone()).expect("the test listens"));
    (Supervisor::new(observer, None), receiver)
}

/// With paused time the deadline passes as soon as nothing else can happen, so the test fails instead of hanging.
async fn fatal(supervisor: &Supervisor) -> Ended {
    timeout_at(Instant::now() + Duration::from_secs(60), supervisor.fatal()).await.expect("a fatal task is reported")
}

#[test]
fn every_kind_has_its_own_slot() {
    let mut slots: Vec<usize> = JobKind::STOP_ORDER.iter().map(|kind| *kind as usize).collect();
    slots.sort_unstable();
    assert_eq!(slots, (0..JobKind::STOP_ORDER.len()).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn exit_error_and_panic_are_three_outcomes() {
    let (supervisor, ended) = observed();
    let spawner = supervisor.spawner();
    let exit = spawner.spawn(JobKind::Writer, "a", |_| async { Ok(()) });
    let error = spawner.spawn(JobKind::Writer, "b", |_| async { Err("disk on fire".into()) });
    let panic = spawner.spawn(JobKind::Writer, "c", |_| async { panic!("broken {}", "invariant") });
    assert_eq!(exit.ended().await, Outcome::Exit);
    assert_eq!(error.ended().await, Outcome::Error("disk on fire".to_owned()));
    assert_eq!(panic.ended().await, Outcome::Panic("broken invariant".to_owned()));
    let counted: Vec<&str> = ended.try_iter().map(|ended| ended.outcome.as_str()).collect();
    assert_eq!(counted, ["exit", "error", "panic"]);
}

#[tokio::test(start_paused = true)]
async fn an_error_shows_its_sources() {
    #[derive(Debug, thiserror::Error)]
    #[error("cannot open the store")]
    struct Outer(#[source] std::io::Error);
    let supervisor = Supervisor::default();
    let job = supervisor
        .spawner()
        .spawn(JobKind::Relay, "r", |_| async { Err(Outer(std::io::Error::other("no space left")).into()) });
    assert_eq!(job.ended().await, Outcome::Error("cannot open the store: no space left".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_failed_server_is_fatal_and_a_failed_writer_is_not() {
    let supervisor = Supervisor::default();
    let spawner = supervisor.spawner();
    spawner.spawn(JobKind::Writer, "w", |_| async { Err("fenced".into()) }).ended().await;
    assert!(supervisor.fatal().now_or_never().is_none());
    spawner.spawn(JobKind::InternalServer, "peers", |_| async { Err("port taken".into()) }).ended().await;
    let fatal = fatal(&supervisor).await;
    assert_eq!((fatal.kind, fatal.name.as_str()), (JobKind::InternalServer, "peers"));
}

#[tokio::test(start_paused = true)]
async fn a_server_that_returns_without_being_stopped_is_fatal() {
    let supervisor = Supervisor::default();
    supervisor.spawner().spawn(JobKind::Worker, "worker", |_| async { Ok(()) });
    assert_eq!(fatal(&supervisor).await.outcome, Outcome::Exit);
}

#[tokio::test(start_paused = true)]
async fn a_draining_job_finishes_and_a_stuck_one_is_dropped_after_its_drain_time() {
    let supervisor = Supervisor::default();
    let spawner = supervisor.spawner();
    let drains = spawner.spawn(JobKind::Writer, "drains", |stop| async move {
        stop.cancelled().await;
        sleep(Duration::from_millis(9_000)).await;
        Ok(())
    });
    let stuck = spawner.spawn(JobKind::Writer, "stuck", |_| pending());
    let aborts = spawner.spawn(JobKind::Coordinator, "aborts", |_| pending());
    assert_eq!(drains.stop().await, Outcome::Exit);
    assert_eq!(stuck.stop().await, Outcome::Aborted);
    let before = Instant::now();
    assert_eq!(aborts.stop().await, Outcome::Aborted);
    assert_eq!(Instant::now(), before, "an aborted kind needs no drain time");
}

#[tokio::test(start_paused = true)]
async fn stop_ends_kinds_in_order_and_reports_them() {
    let supervisor = Supervisor::default();
    let spawner = supervisor.spawner();
    for kind in JobKind::STOP_ORDER.iter().rev() {
        spawner.spawn(*kind, "one", |stop| async move {
            stop.cancelled().await;
            Ok(())
        });
    }
    let report = supervisor.stop(Duration::from_secs(20)).await;
    let kinds: Vec<JobKind> = report.ended.iter().map(|ended| ended.kind).collect();
    assert_eq!(kinds, JobKind::STOP_ORDER);
    assert!(report.left.is_empty());
}

#[tokio::test(start_paused = true)]
async fn stop_reports_jobs_that_outlive_the_grace_period() {
    let supervisor = Supervisor::default();
    let spawner = supervisor.spawner();
    spawner.spawn(JobKind::Writer, "slow", |_| pending());
    let later = spawner.spawn(JobKind::HttpServer, "http", |stop| async move {
        stop.cancelled().await;
        Ok(())
    });
    let report = supervisor.stop(Duration::from_secs(1)).await;
    assert!(report.left.contains(&(JobKind::Writer, "slow".to_owned())), "{report:?}");
    assert_eq!(later.ended().await, Outcome::Exit, "later kinds are asked to stop too");
}

#[tokio::test(start_paused = true)]
async fn a_dropped_supervisor_stops_its_jobs_and_refuses_new_ones() {
    let supervisor = Supervisor::default();
    let spawner = supervisor.spawner();
    let job = spawner.spawn(JobKind::Tool, "t", |_| pending());
    drop(supervisor);
    assert_eq!(job.ended().await, Outcome::Aborted);
    assert_eq!(spawner.spawn(JobKind::Tool, "late", |_| pending()).ended().await, Outcome::Aborted);
}

#[test]
fn control_jobs_do_not_share_the_stream_runtime_but_the_watchdog_does() {
    // A current-thread runtime runs its jobs only within its `block_on`.
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let runtimes = [runtime(), runtime(), runtime(), runtime()];
    let [raft, control, opening, work] = runtimes.each_ref().map(|runtime| runtime.handle().clone());
    let supervisor = Supervisor::new(Box::new(|_| {}), Some(Runtimes { raft, control, opening, work }));
    let kinds = [
        JobKind::Pulse,
        JobKind::Writer,
        JobKind::Presence,
        JobKind::Probe,
        JobKind::Coordinator,
        JobKind::Worker,
        JobKind::Opening,
    ];
    let tasks = kinds.map(|kind| supervisor.spawner().spawn(kind, "task", |_| async { Ok(()) }));
    runtimes[1..=2].iter().for_each(|runtime| runtime.block_on(tokio::task::yield_now()));
    assert_eq!(tasks.map(|job| job.is_ended()), [false, false, true, true, true, true, true]);
}
