//! `broker`: runs a real Kafka broker for experiments, without an installation. It stops at the end of standard input
//! (Ctrl-D) or on Ctrl-C.

use anyhow::Result;
use twinfeed_chaos::broker::{Broker, BrokerOptions};

fn main() -> Result<()> {
    let broker = Broker::start_own(&BrokerOptions { long_lived: true, ..BrokerOptions::default() })?;
    println!("listening {}", broker.bootstrap());
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink())?;
    Ok(())
}
