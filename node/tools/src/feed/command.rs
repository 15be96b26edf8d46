//! The command line of `twinfeed feed`: the numbered feed by default, or the market.

use super::{Args, Error, market};

/// Arguments of `twinfeed feed`, with its subcommand.
#[derive(Debug, Clone, clap::Args)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
pub struct Command {
    #[command(subcommand)]
    kind: Option<Kind>,
    #[command(flatten)]
    numbered: Args,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Kind {
    /// Serve a test venue with many symbols, order books and an archive of trades
    Market(market::MarketArgs),
}

impl Command {
    /// Serves the feed until it is interrupted.
    ///
    /// # Errors
    /// Invalid arguments, an unusable capture, or an address that cannot be bound.
    pub async fn run(self) -> Result<(), Error> {
        match self.kind {
            Some(Kind::Market(args)) => market::run(args).await,
            None => super::run(self.numbered).await,
        }
    }
}
