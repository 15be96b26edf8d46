//! Released names of public items that have since been renamed. Nothing in this workspace uses them.

impl<T> crate::queue::Sender<T> {
    #[deprecated(note = "renamed to `wait_for_space`")]
    pub async fn room(&self, weight: crate::queue::Weight) -> Result<(), crate::queue::Closed> {
        self.wait_for_space(weight).await
    }
}

pub(crate) mod supervise {
    #[deprecated(note = "renamed to `Runtimes`")]
    pub type Lanes = crate::supervise::Runtimes;
    #[deprecated(note = "renamed to `JobError`")]
    pub type TaskError = crate::supervise::JobError;
    #[deprecated(note = "renamed to `JobHandle`")]
    pub type TaskHandle = crate::supervise::JobHandle;
    #[deprecated(note = "renamed to `JobKind`")]
    pub use crate::supervise::JobKind as TaskKind;
}
