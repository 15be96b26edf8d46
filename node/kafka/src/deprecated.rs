//! Released names of public items that have since been renamed. Nothing in this workspace uses them.
//!
//! A type alias cannot stand for a trait, a function, a constructor or an imported variant, so such items are re-exported.

use tokio::sync::oneshot;

pub(crate) mod kafka {
    #[deprecated(note = "renamed to `InitCause`")]
    pub use crate::kafka::InitCause as Cause;
    #[deprecated(note = "renamed to `SequenceCoverage`")]
    pub use crate::kafka::SequenceCoverage as Accounts;
    #[deprecated(note = "renamed to `InitPermits`")]
    pub type Openings = crate::kafka::InitPermits;
    #[deprecated(note = "renamed to `InitPermit`")]
    pub type Place = crate::kafka::InitPermit;
    #[deprecated(note = "renamed to `ConversionConfig`")]
    pub type Recipe = crate::kafka::ConversionConfig;
    #[deprecated(note = "renamed to `SharedTopicClients`")]
    pub type Topics = crate::kafka::SharedTopicClients;
    #[deprecated(note = "renamed to `WarmProducer`")]
    pub type Warm = crate::kafka::WarmProducer;
}

impl crate::kafka::WarmProducer {
    #[deprecated(note = "renamed to `set_targets`")]
    pub fn aim(&self, targets: Vec<crate::kafka::Target>) {
        self.set_targets(targets)
    }
}

impl crate::kafka::TailReader {
    #[deprecated(note = "renamed to `set_targets`")]
    pub fn aim(&self, targets: Vec<crate::kafka::Target>) {
        self.set_targets(targets)
    }

    #[deprecated(note = "renamed to `probe`")]
    pub fn ask(&self) -> Result<oneshot::Receiver<bool>, crate::kafka::Error> {
        self.probe()
    }
}
