//! Authentication and authorisation. Pure: the listener passes in the credentials, the cluster's tokens and the time,
//! and enforces the result. Admin API methods are identified by path only, with no other dependency on gRPC, so that
//! other APIs for the same actions can use the same checks.

mod allowance;
mod denial;
mod gate;
mod issuer;
mod methods;
mod principal;

pub use allowance::Allowances;
pub use denial::Denial;
pub use gate::{CertificateRule, Gate, Shown, hash_of};
pub use issuer::{ClaimRule, Issuer, IssuerKeys};
pub use methods::{Method, Needs, method};
pub use principal::{KnownBy, Principal};
