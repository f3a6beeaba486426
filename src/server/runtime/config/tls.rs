//! Checks the TLS files, so that their problems are reported with all other configuration errors.

use std::path::{Path, PathBuf};

use ringfence_listen::TlsFiles;
use ringfence_raft::NodeSettings;
use ringfence_tls::{Group, Source, TlsError};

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

/// Returns the file that systemd will copy to `path` at the next start, if `path` is a credential.
/// The copy exists only while the service runs, and may be outdated.
fn credential_source(path: &Path) -> Option<PathBuf> {
    let credentials = path.ancestors().nth(2).filter(|directory| directory.ends_with("run/credentials"))?;
    let stored = credentials.ancestors().nth(2)?.join("etc/credstore").join(path.file_name()?);
    // A unit may also load a credential from elsewhere.
    (stored.exists() || !path.exists()).then_some(stored)
}

fn at_next_start(source: Source) -> Source {
    match source {
        Source::File(path) => Source::File(credential_source(&path).unwrap_or(path)),
        given @ Source::Given { .. } => given,
    }
}

fn note(port: &str, mut group: Group, reader: &mut Reader<'_>) {
    if reader.values.is_only_checked {
        group.identity = group.identity.map(|(cert, key)| (at_next_start(cert), at_next_start(key)));
        group.ca = group.ca.map(at_next_start);
    }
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
    if may_pass(&error) {
        reader.problems.last_may_pass();
    }
}

/// Whether the clock, or an agent that writes and renews the files, may mend this error.
fn may_pass(error: &TlsError) -> bool {
    match error {
        TlsError::Unreadable { .. } | TlsError::Expired { .. } | TlsError::TooEarly { .. } => true,
        // An agent replaces the certificate and its key one after the other.
        TlsError::Mismatch { .. } => true,
        TlsError::Form { file, .. } => std::fs::metadata(file).is_ok_and(|file| file.len() == 0),
        TlsError::Refused { .. } => false,
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::credential_source;

    fn create(file: &Path) {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "key").unwrap();
    }

    #[test]
    fn a_check_reads_the_key_that_systemd_will_copy() {
        let root = tempfile::tempdir().unwrap();
        let copy = root.path().join("run/credentials/ringfenced.service/member.key");
        let stored = root.path().join("etc/credstore/member.key");
        assert_eq!(credential_source(&copy).as_ref(), Some(&stored), "the member is stopped");
        create(&copy);
        assert_eq!(credential_source(&copy), None, "the unit loads the key from elsewhere");
        create(&stored);
        assert_eq!(credential_source(&copy), Some(stored), "the copy may be outdated");
        assert_eq!(credential_source(&root.path().join("etc/ringfence/member.key")), None);
    }
}
