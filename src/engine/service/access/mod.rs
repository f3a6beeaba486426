//! Identifies a caller, checks its rights and quotas, and records its actions.

pub mod audit;
pub mod authorization;
#[cfg(not(madsim))]
pub mod identity;
/// The simulation has no credentials.
#[cfg(madsim)]
pub mod identity {
    #[derive(Default)]
    pub struct Identities {}

    impl Identities {
        pub(crate) fn identify(&self, _token: Option<&str>, name: Option<&str>) -> crate::authorization::Principal {
            name.map(crate::authorization::Principal::named).unwrap_or_default()
        }
    }
}
pub mod issuer;
pub mod quotas;
pub(crate) mod usage;
