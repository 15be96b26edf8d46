//! Authentication and authorisation. Pure: the listener passes in the credentials, the cluster's tokens and the time,
//! and enforces the result. Admin API methods are identified by path only, with no other dependency on gRPC, so that
//! other APIs for the same actions can use the same checks.

mod authenticator;
mod denial;
mod issuer;
mod methods;
mod principal;
mod rate_limit;

pub use crate::deprecated::access::*;
pub use authenticator::{Authenticator, CertificateRule, PresentedCredentials, hash_of};
pub use denial::Denial;
pub use issuer::{ClaimRule, Issuer, IssuerKeys};
pub use methods::{AdminMethod, RequiredPermission, method};
pub use principal::{AuthMethod, Principal};
pub use rate_limit::RateLimiter;
