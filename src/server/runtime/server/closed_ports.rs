//! Tells the operator which ports refuse callers while roles are off.

use ringfence_core::access::InForce;
use ringfence_raft::earlier_version;
use ringfence_service::authorization::Audience;

use crate::{config::Settings, port::Port};

/// The audience of each port that refuses some callers, and a sentence that says so.
pub type ClosedPorts = Vec<(Audience, String)>;

pub fn find(ports: &[Port], settings: &Settings) -> ClosedPorts {
    let describe = |port: &Port| {
        let audience = port.audience(settings);
        let (address, why) = (port.address?, audience.explain()?);
        let is_unsupported = audience == Audience::Machine && address.ip().to_canonical().is_loopback();
        let cause = if is_unsupported { ", because only Linux with AF_NETLINK names a caller's user" } else { "" };
        Some((audience, format!("the {} port {address} is closed{cause}: {why}", port.name)))
    };
    ports.iter().filter_map(describe).collect()
}

/// Describes a port that would turn away the clients of an earlier version, which needed no login.
/// The member then doesn't start, so a rolling upgrade stops at its first member.
pub async fn surprise(closed: &[(Audience, String)], settings: &Settings) -> Option<String> {
    let is_chosen = |audience| audience == Audience::OwnUser && settings.has_chosen_none;
    // A port beyond loopback leaves the operator fewer choices, so it comes first.
    let surprises = closed.iter().filter(|(audience, _)| !is_chosen(*audience));
    let (audience, why) = surprises.min_by_key(|(audience, _)| *audience != Audience::Machine)?;
    let directory = settings.data_dir()?.clone();
    let was_open = move || earlier_version::state(&directory)?.read(&InForce).ok().filter(|rules| !rules.enforced);
    ringfence_replica::blocking(was_open).await.ok()??;
    let own_user = match audience {
        Audience::OwnUser => ". If all clients run as the server's user, set trusted_network = \"none\"",
        _ => "",
    };
    Some(format!("{why}{own_user}"))
}
