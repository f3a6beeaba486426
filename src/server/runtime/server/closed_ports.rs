//! Tells the operator which ports refuse callers while roles are off.

use ringfence_core::access::InForce;
use ringfence_raft::earlier_version;
use ringfence_service::authorization::Audience;

use super::StartError;
use crate::{config::Settings, port::Port};

/// Describes each port that refuses some callers, with its audience.
pub fn find(ports: &[Port], settings: &Settings) -> Vec<(Audience, String)> {
    let describe = |port: &Port| {
        let audience = port.audience(settings);
        let (address, why) = (port.address?, audience.explain()?);
        let is_unsupported = audience == Audience::Machine && address.ip().to_canonical().is_loopback();
        let cause = if is_unsupported { ", because only Linux with AF_NETLINK names a caller's user" } else { "" };
        Some((audience, format!("the {} port {address} is closed{cause}: {why}", port.name)))
    };
    ports.iter().filter_map(describe).collect()
}

/// Refuses to start on the data of a cluster whose clients needed no login, if a port would now turn
/// them away. A rolling upgrade then stops at its first member, which can go back.
pub async fn expect_no_surprise(closed: &[(Audience, String)], settings: &Settings) -> Result<(), StartError> {
    let is_chosen = |audience| audience == Audience::OwnUser && settings.has_chosen_none;
    // A port beyond loopback leaves the operator fewer choices, so it comes first.
    let surprises = closed.iter().filter(|(audience, _)| !is_chosen(*audience));
    let surprise = surprises.min_by_key(|(audience, _)| *audience != Audience::Machine);
    let (Some((audience, why)), Some(directory)) = (surprise, settings.data_dir().cloned()) else { return Ok(()) };
    let was_open = move || earlier_version::state(&directory)?.read(&InForce).ok().filter(|rules| !rules.enforced);
    if !matches!(ringfence_replica::blocking(was_open).await, Ok(Some(_))) {
        return Ok(());
    }
    let own_user = match audience {
        Audience::OwnUser => ". If all clients run as the server's user, set trusted_network = \"none\"",
        _ => "",
    };
    Err(StartError::WasOpen(format!("{why}{own_user}")))
}
