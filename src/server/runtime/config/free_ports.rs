//! Replaces port 0 with a free port. This happens before the ports are opened, because a member's
//! addresses are part of its settings.

use std::{
    io,
    net::{SocketAddr, TcpListener, TcpStream},
    time::Duration,
};

use super::{
    error::ConfigError,
    keys::KEYS,
    source::{Value, Values},
};

/// The timeout for connecting to our own listener. The connection is instant, unless a firewall
/// drops the packets.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(200);

/// Gives each listening address with port 0 a free port, and returns those keys and addresses.
///
/// If `members` is set, that list already determines this member's client and peer ports.
/// `client_listen` and `peer_listen` then keep port 0, which validation refuses later.
pub fn choose(values: &mut Values) -> Result<Vec<(&'static str, SocketAddr)>, ConfigError> {
    let has_members = values.get("members").is_some();
    let is_fixed = |key: &str| has_members && ["client_listen", "peer_listen"].contains(&key);
    let mut chosen = Vec::new();
    for key in KEYS.iter().map(|key| key.name).filter(|key| key.ends_with("_listen") && !is_fixed(key)) {
        let Some((Value::Word(text) | Value::Text(text), _)) = values.get(key) else { continue };
        let text = if text == "localhost:0" { "127.0.0.1:0" } else { text };
        let Some(wanted) = text.parse().ok().filter(|address: &SocketAddr| address.port() == 0) else { continue };
        let address = reserve(wanted).map_err(|error| {
            ConfigError::passing(format!("{key} is {wanted}, where no port can be opened: {error}"))
        })?;
        values.set(key, Value::Word(address.to_string()), values.origin(key));
        chosen.push((key, address));
    }
    Ok(chosen)
}

/// Finds a free port at this address, and keeps the system from choosing that port again for a
/// minute.
///
/// This function connects to the port and closes the listener's side first, which leaves the port
/// in `TIME_WAIT`. The system then gives the port only to a listener that asks for it by number.
pub fn reserve(address: SocketAddr) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind(address)?;
    let address = listener.local_addr()?;
    if let Ok(_client) = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
        drop(listener.accept()?);
    }
    Ok(address)
}

#[cfg(test)]
mod tests {
    use super::{super::origin::Origin, *};

    fn chosen_of(given: &[(&'static str, &str)]) -> Vec<(&'static str, SocketAddr)> {
        let mut values = Values::default();
        for (key, word) in given {
            values.set(key, Value::Word((*word).to_owned()), Origin::Dev);
        }
        choose(&mut values).unwrap()
    }

    #[test]
    fn each_port_0_becomes_a_port_that_can_be_opened() {
        let given =
            [("client_listen", "localhost:0"), ("peer_listen", "127.0.0.1:7"), ("metrics_listen", "127.0.0.1:0")];
        let chosen = chosen_of(&given);
        assert_eq!(chosen.iter().map(|(key, _)| *key).collect::<Vec<_>>(), ["client_listen", "metrics_listen"]);
        assert!(chosen.iter().all(|(_, address)| address.port() != 0));
        let _both: Vec<_> = chosen.iter().map(|(_, address)| TcpListener::bind(address).unwrap()).collect();
    }

    #[test]
    fn a_listed_member_keeps_its_ports() {
        assert_eq!(chosen_of(&[("client_listen", "127.0.0.1:0"), ("members", "1=a:1/a:2")]), []);
    }
}
