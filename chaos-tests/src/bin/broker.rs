//! `broker`: runs a real Kafka broker for experiments, without an installation. It stops at the end of standard input
//! (Ctrl-D) or on Ctrl-C. `broker jars` only fetches Kafka, and prints the directory of its jars.

use anyhow::Result;
use twinfeed_chaos::broker::{Broker, BrokerOptions, KAFKA_VERSION};

fn main() -> Result<()> {
    if std::env::args().nth(1).is_some_and(|argument| argument == "jars") {
        println!("{}", twinfeed_chaos::broker::jars_directory()?.display());
        return Ok(());
    }
    let broker = Broker::start_with(&BrokerOptions { long_lived: true, ..BrokerOptions::default() }, "", None)?;
    eprintln!("Apache Kafka {KAFKA_VERSION} is running at {}", broker.bootstrap());
    println!("listening {}", broker.bootstrap());
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink())?;
    Ok(())
}
