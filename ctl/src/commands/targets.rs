//! The connectors that definition files ask for, with each market expanded against the connectors that the cluster has.

use std::{collections::BTreeSet, path::PathBuf};

use twinfeed_proto::admin::Connector;

use super::connector;
use crate::{
    definitions::{self, Definition},
    error::Error,
    invocation::Invocation,
    market::{Market, Member, is_market},
};

/// One connector that should exist.
pub(super) struct Target {
    pub(super) name: String,
    pub(super) definition: Definition,
    /// The market to which it belongs. Such a connector must be unchanged since its share was read, or still not exist.
    pub(super) market: Option<String>,
    /// The version of a market's existing connector.
    pub(super) etag: Option<String>,
}

#[derive(Default)]
pub(super) struct Targets {
    pub(super) wanted: Vec<Target>,
    /// The connectors of markets that have no symbol left.
    pub(super) emptied: Vec<Connector>,
    /// The reasons for which the user must confirm the changes.
    pub(super) doubts: Vec<String>,
}

/// Reads the files and the markets' lists. It asks the cluster only if there is a market.
///
/// # Errors
/// [`Error::Usage`] for a file or a list that cannot be used, or the error of the request.
pub(super) async fn read(invocation: &mut Invocation, files: &[PathBuf]) -> Result<Targets, Error> {
    let mut targets = Targets::default();
    let mut markets = Vec::new();
    for (name, definition) in definitions::read_all(files, invocation.output)? {
        if is_market(&definition.config) {
            markets.push(Market::read(name, definition, invocation.wait_timeout(), invocation.output).await?);
        } else {
            targets.wanted.push(Target { name, definition, market: None, etag: None });
        }
    }
    if markets.is_empty() {
        return Ok(targets);
    }
    let defined: BTreeSet<String> = targets.wanted.iter().map(|target| target.name.clone()).collect();
    let existing = connector::all(invocation).await?;
    for market in &markets {
        let name = market.name();
        if existing.iter().any(|connector| connector.name == name) {
            invocation.output.progress(&format!(
                "warning: connector/{name} is not part of the market of that name; delete it if it records the same symbols"
            ));
        }
        let expansion = market.expand(&existing, &defined)?;
        let market = Some(name.to_owned());
        let target = |Member { name, definition, etag }| Target { name, definition, market: market.clone(), etag };
        targets.wanted.extend(expansion.members.into_iter().map(target));
        targets.emptied.extend(expansion.emptied);
        targets.doubts.extend(expansion.doubts);
    }
    Ok(targets)
}
