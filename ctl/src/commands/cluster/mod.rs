//! `wsctl cluster`: the members and the state of the Raft group.

mod backup;
pub(crate) mod members;
mod status;
mod transfer;
mod upgrade;

use std::path::PathBuf;

use clap::Subcommand;
use twinfeed_proto::admin::{ListMembersRequest, Member, cluster_service_client::ClusterServiceClient};

use crate::{completion, error::Error, invocation::Invocation};

/// Verbs of `cluster`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the nodes and their Raft log positions
    #[command(visible_aliases = ["ls", "ps"], after_help = "Examples:\n  wsctl cluster members")]
    Members,
    /// Show the leader, term and nodes, without the connectors
    #[command(after_help = "Examples:\n  wsctl cluster status")]
    Status,
    /// Transfer Raft leadership to a node, for example before stopping the leader; streams are not affected
    #[command(after_help = "Examples:\n  wsctl cluster transfer-leader n2")]
    TransferLeader {
        /// Name of the new leader
        #[arg(value_name = "NODE", add = completion::nodes())]
        node: String,
    },
    /// Raise the cluster version once all nodes run the new release; this cannot be undone
    #[command(after_help = "Examples:\n  wsctl cluster upgrade --dry-run\n  wsctl cluster upgrade")]
    Upgrade {
        /// Show what would be done, without changing anything
        #[arg(long)]
        dry_run: bool,
    },
    /// Save the connectors, their offsets and the tokens, encrypted with the nodes' `secrets.backup_key`
    #[command(after_help = "Examples:\n  wsctl cluster backup twinfeed.backup")]
    Backup {
        /// File to write, or - for stdout
        file: PathBuf,
    },
    /// Add what the cluster lacks of a backup, and take the topics over from the cluster that made it
    #[command(
        after_help = "Examples:\n  wsctl cluster restore twinfeed.backup --dry-run\n  wsctl cluster restore twinfeed.backup --yes"
    )]
    Restore {
        /// File to read, or - for stdin
        file: PathBuf,
        /// Show what would be done, without changing anything
        #[arg(long)]
        dry_run: bool,
    },
}

pub(crate) async fn run(invocation: &mut Invocation, command: Command) -> Result<(), Error> {
    match command {
        Command::Members => members::run(invocation).await,
        Command::Status => status::run(invocation).await,
        Command::TransferLeader { node } => transfer::run(invocation, node).await,
        Command::Upgrade { dry_run } => upgrade::run(invocation, dry_run).await,
        Command::Backup { file } => backup::back_up(invocation, &file).await,
        Command::Restore { file, dry_run } => backup::restore(invocation, &file, dry_run).await,
    }
}

/// Fetches the members, sorted by name.
pub(crate) async fn fetch(invocation: &mut Invocation) -> Result<Vec<Member>, Error> {
    let call = invocation.read();
    let response = invocation
        .connection
        .call(call, ListMembersRequest {}, async |channel, request| {
            ClusterServiceClient::new(channel).list_members(request).await
        })
        .await?;
    Ok(response.members)
}

/// Fetches the members' names.
pub(crate) async fn names(invocation: &mut Invocation) -> Result<Vec<String>, Error> {
    Ok(fetch(invocation).await?.into_iter().map(|member| member.name).collect())
}
