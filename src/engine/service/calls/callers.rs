//! Creates the [`Service`] for each caller, and derives one for a login, a trace or a client.

use std::{net::IpAddr, sync::Arc};

use super::service::{Service, Shared};
use crate::{
    access::{
        audit::{Audit, Trail},
        authorization::{Audience, Origin, Principal},
        identity::Identities,
        quotas::Bounds,
    },
    member::Member,
    proposer::Urgency,
    telemetry::{callers::Meter, trace::Trace},
};

/// Creates the [`Service`] for each caller. The server keeps this factory and gives protocols only
/// the resulting services, so a protocol can't act as another user.
#[derive(Clone)]
pub struct Callers(Service);

impl Callers {
    /// Builds the service from all its parts. Must be called inside a tokio runtime.
    pub fn new(member: Member, quotas: Bounds, trail: Option<Trail>, identities: Identities) -> Self {
        let shared = Shared { member, quotas, audit: Audit(trail), identities };
        Self(Service {
            shared: Arc::new(shared),
            principal: Principal::default(),
            meter: Meter::default(),
            counts: true,
            urgency: Urgency::Window,
            client: None,
        })
    }

    /// Returns the factory for a port's callers.
    #[must_use]
    pub fn of_port(&self, audience: Audience) -> Self {
        let principal = Principal::default().at(Origin { address: None, outside: audience });
        Self(Service { principal, ..self.0.clone() })
    }

    /// The service for a caller that has neither credentials nor an address, as this member itself.
    /// A port's factory takes that caller for a stranger.
    pub fn anonymous(&self) -> &Service {
        &self.0
    }

    /// Returns the service for a new connection's requests that have no token. `certificate` is the
    /// name in the client's verified certificate. `is_own_user` is called only if that matters.
    pub fn connected(
        &self,
        address: Option<IpAddr>,
        certificate: Option<&str>,
        is_own_user: impl FnOnce() -> bool,
    ) -> Service {
        let outside = match self.0.principal.origin().outside {
            Audience::OwnUser if is_own_user() => Audience::Everybody,
            audience => audience,
        };
        let principal = self.0.identities().identify(None, certificate).at(Origin { address, outside });
        Service { principal, ..self.0.clone() }.with_own_meter()
    }

    /// Returns the service for a request on the connection that got `connected`. A token takes
    /// precedence over the connection's certificate.
    pub fn identify(&self, connected: &Service, token: Option<&str>) -> Service {
        let Some(token) = token else { return connected.clone() };
        let service = connected.with_token(token);
        if !service.meter.is_for_rejected() {
            return service;
        }
        // A token can become valid while its connection lasts, as when a restored member gets its
        // users, or an issuer's new key arrives.
        let (connected, token) = (connected.clone(), token.to_owned());
        let meter = service.meter.clone().until_accepted(move || connected.with_token(&token).meter);
        Service { meter, ..service }
    }

    /// Closes the audit trail, and waits briefly until its queued events are written. Events that
    /// are recorded afterwards are lost.
    pub async fn close(&self) {
        self.0.audit().close().await;
    }
}

impl Service {
    /// Returns the service that is attached to a request, or else `self`. A real port attaches one
    /// to each request.
    #[must_use]
    pub fn for_request(&self, attached: Option<&Self>) -> Self {
        attached.unwrap_or(self).clone()
    }

    /// Returns a service for the same caller, with this trace attached.
    #[must_use]
    pub fn in_trace(&self, trace: Trace) -> Self {
        self.for_principal(self.principal.clone().in_trace(Some(trace)))
    }

    /// Returns a service that describes new sessions by this program and address, unless they have
    /// a description.
    #[must_use]
    pub fn for_client(&self, client: Option<String>) -> Self {
        Self { client: client.map(Arc::from), ..self.clone() }
    }

    /// Returns a service whose writes have this author, unless its caller has a user's name.
    #[must_use]
    pub fn with_alias(&self, alias: Arc<String>) -> Self {
        Self { principal: self.principal.clone().alias(alias), ..self.clone() }
    }

    pub(super) fn client(&self) -> Option<&str> {
        self.client.as_deref()
    }

    /// The service for a simulated user, who has no credentials.
    #[cfg(madsim)]
    pub fn as_user(&self, name: &str) -> Self {
        self.for_principal(Principal::named(name))
    }

    /// The service for a simulated login, which lasts this long if the user keeps this record.
    #[cfg(madsim)]
    pub fn as_login(&self, name: &str, record: &'static [u8], life_s: i64) -> Self {
        let until = (crate::proposer::wall_ms() / 1000).saturating_add_signed(life_s);
        self.for_principal(Principal::proven(name, until, Box::new(move |stored| stored == record)))
    }

    /// The simulation has no passwords, so it accepts each one.
    #[cfg(madsim)]
    pub async fn log_in(&self, user: String, _password: String) -> crate::errors::Result<Self> {
        self.member().catch_up().await.map(|()| self.as_user(&user))
    }

    fn with_token(&self, token: &str) -> Self {
        self.for_principal(self.identities().identify(Some(token), None)).with_own_meter()
    }

    /// Returns a service for another identity on the same connection, as after a login.
    pub(crate) fn for_principal(&self, principal: Principal) -> Self {
        let principal = principal.at(self.principal.origin());
        let meter = self.meter.clone();
        Self { shared: self.shared.clone(), principal, meter, counts: true, urgency: Urgency::Window, client: None }
    }

    /// Makes this service's requests count for its own principal, and not for the one that it was
    /// derived from.
    pub(super) fn with_own_meter(self) -> Self {
        Self { meter: self.find_meter(), ..self }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use std::{net::Ipv4Addr, time::Duration};

    use ringfence_core::{
        Command,
        access::{AccessChange, User},
        levels::LEVEL_NEWEST,
    };

    use super::*;
    use crate::{
        access::identity::{TOKEN_LIFE_MAX, passwords, tokens},
        fake::service_at,
    };

    #[tokio::test(start_paused = true)]
    async fn a_token_counts_for_its_user_once_the_member_knows_that_user() {
        let (cluster, service) = service_at(LEVEL_NEWEST);
        let callers = Callers(service);
        let password = passwords::record("secret").unwrap();
        let token = tokens::give("web", TOKEN_LIFE_MAX, &passwords::Password::open("secret", &password).unwrap());
        let connected = callers.connected(Some(Ipv4Addr::LOCALHOST.into()), None, || true);
        let meter = callers.identify(&connected, Some(&token)).meter().clone();
        tokio::time::advance(Duration::from_secs(5)).await;
        assert!(meter.is_for_rejected());

        let user = User { name: "web".to_owned(), password, roles: Vec::new() };
        cluster.apply([Command::ChangeAccess(AccessChange::PutUser(user))]);
        tokio::time::advance(Duration::from_secs(5)).await;
        assert!(!meter.is_for_rejected());
    }
}
