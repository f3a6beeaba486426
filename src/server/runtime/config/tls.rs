//! Checks the TLS files, so that their problems are reported with all other configuration errors.

use ringfence_listen::TlsFiles;
use ringfence_raft::NodeSettings;
use ringfence_tls::{Group, TlsError};

use super::read::Reader;

/// Reads the TLS files, and records any problems with them.
pub fn check(client_tls: Option<&TlsFiles>, node: &NodeSettings, reader: &mut Reader<'_>) {
    if let Some(files) = client_tls {
        note("client", files.of_client_port(), reader);
    }
    if let Some(files) = &node.peer_tls {
        note("peer", files.of_peer_port(&node.peer_address), reader);
    }
}

fn note(port: &str, group: Group, reader: &mut Reader<'_>) {
    let Err(error) = group.check() else { return };
    let file = match &error {
        TlsError::Unreadable { file, .. }
        | TlsError::Form { file, .. }
        | TlsError::Expired { file, .. }
        | TlsError::TooEarly { file, .. }
        | TlsError::Refused { file, .. } => file,
        TlsError::Mismatch { key, .. } => key,
    };
    let (cert, key) = group.identity.map_or_else(Default::default, |(cert, key)| (cert.to_string(), key.to_string()));
    let part = match file {
        file if *file == cert => "cert",
        file if *file == key => "key",
        _ => "ca",
    };
    reader.bad(&format!("{port}_tls_{part}"), format!("can't be used: {error}"));
}
