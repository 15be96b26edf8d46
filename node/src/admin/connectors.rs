//! Creating, changing and deleting connectors. Every request is validated here before anything is proposed.

use tokio::time::Instant;
use twinfeed_cluster::health::{
    ClusterSnapshot, Condition, ConnectorState,
    restart::{self, Restart},
};
use twinfeed_model::{
    command::{Command, request_digest},
    config_update,
    connector::{Config, Connector, TargetState},
    defaults::with_defaults,
    spec::Warning,
    version::{SCHEMAS_VERSION, TASKS_VERSION},
};

use super::{
    Admin, Caller, Error, RequestKey, Subject,
    changes::{self, KeyChange, check_request_id, revision_of},
    effect::{self, Effect, UpdatePlan},
    error::CONFIG_FIELD,
    markets, tasks,
    validation::{Validated, check_size},
};

/// The options of every request that may be a dry run.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ChangeOptions<'a> {
    /// A UUID by which a retry is recognised; may be empty.
    pub(crate) request_id: &'a str,
    /// The revision that the connector must have; empty for any.
    pub(crate) etag: &'a str,
    /// Validate the request, and change nothing.
    pub(crate) is_dry_run: bool,
}

/// A new configuration for a connector.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Update<'a> {
    pub(crate) name: &'a str,
    pub(crate) config: &'a Config,
    /// The keys to change; one that `config` lacks is removed. Empty: `config` replaces the whole configuration.
    pub(crate) mask: &'a [&'a str],
    /// Create the connector if it does not exist.
    pub(crate) allow_missing: bool,
}

/// The result of a create or an update.
pub(crate) struct Saved {
    /// The cluster after the change; `None` for a dry run.
    pub(crate) snapshot: Option<ClusterSnapshot>,
    /// The configuration that is or would be stored, with its secrets.
    pub(crate) config: Config,
    pub(crate) target: TargetState,
    pub(crate) warnings: Vec<String>,
    pub(crate) changes: Vec<KeyChange>,
    pub(crate) effect: Effect,
}

impl Admin {
    /// Returns a snapshot for a caller that asks about one connector, which may not exist.
    pub(crate) async fn read_connector(&self, caller: &Caller, name: &str) -> Result<ClusterSnapshot, Error> {
        caller.access(name)?;
        self.read(caller).await
    }

    /// Creates a connector, which runs unless `target` says otherwise.
    pub(crate) async fn create(
        &self,
        caller: &Caller,
        name: &str,
        config: &Config,
        target: Option<TargetState>,
        options: ChangeOptions<'_>,
    ) -> Result<Saved, Error> {
        check_request(caller, name, config, options)?;
        // The numbers of the gRPC API, so that nodes of different releases recognise a retry.
        let state = match target {
            None => 0,
            Some(TargetState::Running) => 1,
            Some(TargetState::Paused) => 2,
            Some(TargetState::Stopped) => 3,
        };
        let request = RequestKey { id: options.request_id, digest: request_digest(&("create", name, config, state)) };
        let target = target.unwrap_or(TargetState::Running);
        self.insert(caller, name, config.clone(), target, request, options.is_dry_run).await
    }

    async fn insert(
        &self,
        caller: &Caller,
        name: &str,
        config: Config,
        target: TargetState,
        request: RequestKey<'_>,
        is_dry_run: bool,
    ) -> Result<Saved, Error> {
        changes::refuse_hidden(name, &config, &Config::new())?;
        let config = with_defaults(&config, &self.defaults);
        markets::check_membership(caller, &self.raft.state().borrow().clone(), name, &config)?;
        let (spec, warnings) = self.validate(name, &config).await?;
        let subject = Subject::connector(name);
        if spec.uses_registry() {
            let state = self.confirmed_snapshot().await?.state;
            state.admits(SCHEMAS_VERSION).or_else(|refusal| Error::check_outcome(refusal, subject))?;
        }
        let command = match spec {
            Validated::Stream(_) => Command::CreateConnector { name: name.to_owned(), config: config.clone(), target },
            Validated::Tasks(spec) => {
                let state = self.confirmed_snapshot().await?.state;
                state.admits(TASKS_VERSION).or_else(|refusal| Error::check_outcome(refusal, subject))?;
                let layout = tasks::layout(&state, name, &spec)?;
                Command::CreateTaskConnector { name: name.to_owned(), config: config.clone(), target, layout }
            }
        };
        let snapshot = if is_dry_run {
            if self.confirmed_snapshot().await?.state.connectors().contains_key(name) {
                return Err(Error::conflict(subject, None));
            }
            None
        } else {
            self.change_as(caller, request, command, subject).await?;
            Some(self.snapshot_after_change().await)
        };
        let changes = changes::differences(&Config::new(), &config);
        Ok(Saved { snapshot, config, target, warnings: lines(warnings), changes, effect: Effect::Created })
    }

    /// Replaces a connector's configuration, or some of its keys.
    pub(crate) async fn update(
        &self,
        caller: &Caller,
        Update { name, config, mask, allow_missing }: Update<'_>,
        options: ChangeOptions<'_>,
    ) -> Result<Saved, Error> {
        check_request(caller, name, config, options)?;
        let subject = Subject::connector(name);
        let expected = revision_of(options.etag)?;
        let paths: Vec<String> = mask.iter().map(|key| format!("{CONFIG_FIELD}{key}")).collect();
        let digest = request_digest(&("update", name, config, paths, options.etag, allow_missing));
        let request = RequestKey { id: options.request_id, digest };
        let snapshot = self.snapshot_for_update(name).await?;
        let Some(stored) = snapshot.state.connectors().get(name) else {
            if !allow_missing || expected > 0 {
                return Err(Error::not_found(subject));
            }
            let config = config_update::merge(&Config::new(), config, mask).config;
            return self.insert(caller, name, config, TargetState::Running, request, options.is_dry_run).await;
        };
        let merged = config_update::merge(&stored.config, config, mask);
        changes::refuse_hidden(name, &merged.config, &stored.config)?;
        let mut config = with_defaults(&merged.config, &self.defaults);
        let market_warning = markets::keep_membership(&snapshot.state, stored, &mut config);
        markets::check_membership(caller, &snapshot.state, name, &config)?;
        let (next, mut warnings) = self.validate(name, &config).await?;
        if let Validated::Tasks(next) = &next {
            warnings.extend(next.warnings_of_change(&stored.config, &config));
        }
        // A configuration merged with one revision must not overwrite a later one.
        let expected_revision = if expected == 0 && merged.rests_on_stored { stored.revision } else { expected };
        let (command, effect, warning) = plan_update(&snapshot, stored, &config, &next, expected_revision)?;
        let mut warnings = lines(warnings);
        warnings.extend(market_warning);
        let changes = changes::differences(&stored.config, &config);
        let effect = match stored.target {
            _ if changes.is_empty() => Effect::None,
            TargetState::Paused | TargetState::Stopped => Effect::Later,
            TargetState::Running => {
                warnings.extend(warning);
                effect
            }
        };
        let saved = Saved { snapshot: None, config, target: stored.target, warnings, changes, effect };
        if options.is_dry_run {
            return check_etag(expected, stored).map(|()| saved);
        }
        self.change_as(caller, request, command, subject).await?;
        Ok(Saved { snapshot: Some(self.snapshot_after_change().await), ..saved })
    }

    /// Waits briefly if an election has just cleared the reports: the update would otherwise reopen the stream needlessly.
    async fn snapshot_for_update(&self, name: &str) -> Result<ClusterSnapshot, Error> {
        let snapshot = self.confirmed_snapshot().await?;
        if effect::are_reported(&snapshot, name) {
            return Ok(snapshot);
        }
        let deadline = Instant::now() + effect::REPORTS_WITHIN;
        self.wait_for(deadline, |snapshot| effect::are_reported(snapshot, name).then_some(())).await;
        self.confirmed_snapshot().await
    }

    /// Deletes a connector.
    pub(crate) async fn delete(&self, caller: &Caller, name: &str, options: ChangeOptions<'_>) -> Result<(), Error> {
        caller.note_dry_run(options.is_dry_run);
        caller.access(name)?;
        let expected_revision = revision_of(options.etag)?;
        if options.is_dry_run {
            check_request_id(options.request_id)?;
            return check_etag(expected_revision, find_connector(&self.confirmed_snapshot().await?, name)?);
        }
        let command = Command::DeleteConnector { name: name.to_owned(), expected_revision };
        let before = self.raft.state().borrow().clone();
        self.change(caller, command, options.request_id, Subject::connector(name)).await?;
        self.record_deletion(&before, name).await;
        Ok(())
    }

    /// Pauses, stops or resumes a connector, and returns the cluster after that. Resuming a failed one restarts it.
    pub(crate) async fn set_target(
        &self,
        caller: &Caller,
        name: &str,
        target: TargetState,
        request_id: &str,
    ) -> Result<ClusterSnapshot, Error> {
        caller.access(name)?;
        let subject = Subject::connector(name);
        let has_failed = |snapshot: &ClusterSnapshot| {
            let condition = find_connector(snapshot, name).map(|now| Condition::of(snapshot, now));
            condition.is_ok_and(|it| it.state == ConnectorState::Failed && !restart::awaits_correction(&it))
        };
        if target == TargetState::Running && has_failed(&self.confirmed_snapshot().await?) {
            let request = RequestKey { id: request_id, digest: request_digest(&("resume", name)) };
            self.change_as(caller, request, Command::Restart { name: name.to_owned(), rolls: false }, subject).await?;
        } else {
            self.change(caller, Command::SetTarget { name: name.to_owned(), target }, request_id, subject).await?;
        }
        Ok(self.snapshot_after_change().await)
    }

    /// Restarts a connector, and returns the cluster after that. Without `force`, refuses if that could lose messages.
    pub(crate) async fn restart(
        &self,
        caller: &Caller,
        name: &str,
        force: bool,
        request_id: &str,
    ) -> Result<ClusterSnapshot, Error> {
        caller.access(name)?;
        check_request_id(request_id)?;
        let snapshot = if force { self.confirmed_snapshot().await? } else { self.snapshot_of_all_nodes().await? };
        let connector = find_connector(&snapshot, name)?;
        let restart = if force { Ok(Restart::AtOnce) } else { restart::choose(&snapshot, connector) };
        let restart = restart.map_err(|why| {
            let text = format!(
                "{why}: a restart could lose messages; wait until that is resolved, or accept the loss with: wsctl \
                 connector restart {name} --force"
            );
            Error::precondition("WOULD_LOSE", text)
        })?;
        let command = Command::Restart { name: name.to_owned(), rolls: restart == Restart::Rolling };
        let request = RequestKey { id: request_id, digest: request_digest(&("restart", name, force)) };
        self.change_as(caller, request, command, Subject::connector(name)).await?;
        Ok(self.snapshot_after_change().await)
    }
}

/// Returns the command for an update, its effect on a running connector, and a warning about that.
fn plan_update(
    snapshot: &ClusterSnapshot,
    stored: &Connector,
    config: &Config,
    next: &Validated,
    expected_revision: u64,
) -> Result<(Command, Effect, Option<String>), Error> {
    let name = stored.name.clone();
    let config = config.clone();
    let state = &snapshot.state;
    if next.uses_registry() {
        state.admits(SCHEMAS_VERSION).or_else(|refusal| Error::check_outcome(refusal, Subject::connector(&name)))?;
    }
    match (next, state.task_sets().contains_key(&name)) {
        (Validated::Stream(next), false) => {
            state
                .admits_writer_of(stored, &config)
                .or_else(|it| Error::check_outcome(it, Subject::connector(&name)))?;
            let UpdatePlan { rolls, keeps_connections, effect, warning } = UpdatePlan::of(snapshot, stored, next);
            let rolls_from = if rolls { stored.revision } else { 0 };
            Ok((
                Command::UpdateConnector {
                    name,
                    config,
                    expected_revision,
                    rolls_from,
                    keeps_lines: keeps_connections,
                },
                effect,
                warning,
            ))
        }
        (Validated::Tasks(next), true) => {
            let layout = tasks::layout(state, &name, next)?;
            Ok((Command::UpdateTaskConnector { name, config, expected_revision, layout }, Effect::TasksRestart, None))
        }
        _ => {
            let text = format!("{name} cannot change between a WebSocket connector and another class: delete it first");
            Err(Error::precondition("OTHER_CLASS", text))
        }
    }
}

/// Looks up a connector by name.
pub(crate) fn find_connector<'a>(snapshot: &'a ClusterSnapshot, name: &str) -> Result<&'a Connector, Error> {
    let connector = snapshot.state.connectors().get(name).map(AsRef::as_ref);
    connector.ok_or_else(|| Error::not_found(Subject::connector(name)))
}

/// Makes the checks that need neither the cluster nor a parsed configuration.
fn check_request(caller: &Caller, name: &str, config: &Config, options: ChangeOptions<'_>) -> Result<(), Error> {
    caller.note_dry_run(options.is_dry_run);
    caller.access(name)?;
    check_request_id(options.request_id)?;
    check_size(name, config)
}

fn check_etag(expected: u64, stored: &Connector) -> Result<(), Error> {
    if expected == 0 || expected == stored.revision {
        return Ok(());
    }
    Err(Error::conflict(Subject::connector(&stored.name), Some((expected, stored.revision))))
}

fn lines(warnings: Vec<Warning>) -> Vec<String> {
    warnings.into_iter().map(|warning| format!("{}: {}", warning.key, warning.message)).collect()
}
