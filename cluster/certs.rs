//! Makes test certificates for a CA, nodes and clients.
//!
//! The certificates and keys are PEM files in one directory: `ca.pem` and `ca.key`, `node1.pem` and
//! `node1.key`, …, `client.pem` and `client.key`. If the directory already has a CA, that CA signs
//! the new certificates, so you can renew certificates by generating them again. Use these files
//! only for tests: anyone who can read the directory can sign with the CA's key.

use std::{
    fs,
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use ringfence_client::TlsOptions;
use time::OffsetDateTime;

use crate::{error::ClusterError, settings::NodeSettings};

/// The folder of the certificates in a cluster's directory.
pub(crate) const CERTS: &str = "certs";

/// The host names in the certificates of the local cluster.
pub const LOCAL_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

const DAY: Duration = Duration::from_secs(24 * 3600);
/// Certificates are backdated by this much, because clocks may differ.
const BEFORE: Duration = Duration::from_secs(3600);
/// A CA's lifetime in days. The CA outlives the certificates that it signs.
const CA_DAYS: u32 = 3650;
/// rcgen's default, P-384, makes every handshake slower.
const KEY_ALGORITHM: &rcgen::SignatureAlgorithm = &rcgen::PKCS_ECDSA_P256_SHA256;

/// The purpose of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// For a node, which acts as a server and also connects to other nodes as a client.
    Node,
    /// For a client, which never acts as a server.
    Client,
}

/// When a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validity {
    /// From one hour ago until this many days from now.
    Days(u32),
    /// The certificate expired yesterday.
    Expired,
    /// The certificate is valid from tomorrow, as if this machine's clock were late.
    Future,
}

/// A certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The path of the certificate's PEM file.
    pub cert: PathBuf,
    /// The path of the private key's PEM file. Only the file's owner can read it.
    pub key: PathBuf,
}

/// The TLS options for a client that uses the certificates in this directory.
pub fn client_options(directory: &Path) -> TlsOptions {
    let own = of_name(directory, "client");
    TlsOptions::new().ca_file(directory.join("ca.pem")).identity_files(own.cert, own.key)
}

/// A certificate authority (CA) whose key and certificate are stored in a directory.
pub struct Authority {
    directory: PathBuf,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Opens the CA in this directory. Creates the CA and the directory if they are missing.
    ///
    /// # Errors
    /// If a file can't be read or written, or the key file contains no valid key.
    pub fn open(directory: &Path) -> Result<Self, ClusterError> {
        fs::create_dir_all(directory).map_err(|error| ClusterError::io("create", directory, error))?;
        let (cert, key) = (directory.join("ca.pem"), directory.join("ca.key"));
        let pair = if key.exists() && cert.exists() {
            let text = fs::read_to_string(&key).map_err(|error| ClusterError::io("read", &key, error))?;
            KeyPair::from_pem(&text).map_err(failed)?
        } else {
            let pair = KeyPair::generate_for(KEY_ALGORITHM).map_err(failed)?;
            let certificate = authority(&pair)?.self_signed(&pair).map_err(failed)?;
            save(&cert, &certificate.pem(), 0o644)?;
            save(&key, &pair.serialize_pem(), 0o600)?;
            pair
        };
        Ok(Self { directory: directory.to_owned(), issuer: Issuer::new(authority(&pair)?, pair) })
    }

    /// Opens the CA in a local cluster's directory, and signs all certificates for a year.
    pub(crate) fn for_cluster(directory: &Path, nodes: usize) -> Result<Self, ClusterError> {
        let authority = Self::open(&directory.join(CERTS))?;
        authority.sign_all(nodes, &LOCAL_NAMES, Validity::Days(365))?;
        Ok(authority)
    }

    /// The path of the CA's certificate.
    pub fn ca(&self) -> PathBuf {
        self.directory.join("ca.pem")
    }

    /// Signs a certificate for these host names and addresses, and saves it as `name` in the CA's
    /// directory. An existing certificate of that name is overwritten.
    ///
    /// # Errors
    /// If a file can't be written, or a host name is invalid.
    pub fn sign(
        &self,
        name: &str,
        hosts: &[&str],
        usage: Use,
        validity: Validity,
    ) -> Result<Certificate, ClusterError> {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts).map_err(failed)?;
        params.distinguished_name.push(DnType::CommonName, format!("Ringfence {name}"));
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = match usage {
            Use::Node => vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
            Use::Client => vec![ExtendedKeyUsagePurpose::ClientAuth],
        };
        let now = SystemTime::now();
        (params.not_before, params.not_after) = match validity {
            Validity::Days(days) => span(now - BEFORE, now + DAY * days),
            Validity::Expired => span(now - DAY * 10, now - DAY),
            Validity::Future => span(now + DAY, now + DAY * 10),
        };
        let pair = KeyPair::generate_for(KEY_ALGORITHM).map_err(failed)?;
        let signed = params.signed_by(&pair, &self.issuer).map_err(failed)?;
        let made = self.certificate(name);
        save(&made.key, &pair.serialize_pem(), 0o600)?;
        save(&made.cert, &signed.pem(), 0o644)?;
        Ok(made)
    }

    /// The paths of the certificate with this name, whether it exists or not.
    pub fn certificate(&self, name: &str) -> Certificate {
        of_name(&self.directory, name)
    }

    /// Signs one certificate for each node from 1 to `nodes`, valid for the names in `hosts`. Also
    /// signs one client certificate.
    ///
    /// # Errors
    /// The errors of [`Authority::sign`].
    pub fn sign_all(&self, nodes: usize, hosts: &[&str], validity: Validity) -> Result<(), ClusterError> {
        for id in 1..=nodes {
            self.sign(&format!("node{id}"), hosts, Use::Node, validity)?;
        }
        self.sign("client", &[], Use::Client, validity)?;
        Ok(())
    }

    /// Changes a node's settings so that all its ports use TLS, with the node's certificate from
    /// the CA's directory.
    pub fn configure(&self, settings: &mut NodeSettings) {
        let own = self.certificate(&format!("node{}", settings.node_id));
        settings.move_protocols_to_tls();
        for port in ["client", "peer"] {
            for (part, path) in [("cert", &own.cert), ("key", &own.key), ("ca", &self.ca())] {
                settings.other.insert(format!("{port}_tls_{part}"), path.display().to_string().into());
            }
        }
    }
}

/// The paths of the certificate with this name in `directory`, whether it exists or not.
pub fn of_name(directory: &Path, name: &str) -> Certificate {
    Certificate { cert: directory.join(format!("{name}.pem")), key: directory.join(format!("{name}.key")) }
}

/// Derives the CA's certificate parameters from its key, so the key alone is enough to reopen a CA.
/// Each CA gets a unique name, so that verifiers can distinguish two CAs.
fn authority(pair: &KeyPair) -> Result<CertificateParams, ClusterError> {
    let mut params = CertificateParams::new(Vec::new()).map_err(failed)?;
    let mark: String = pair.public_key_raw().iter().rev().take(4).map(|byte| format!("{byte:02x}")).collect();
    params.distinguished_name.push(DnType::CommonName, format!("Ringfence test CA {mark}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let now = SystemTime::now();
    (params.not_before, params.not_after) = span(now - DAY * 20, now + DAY * CA_DAYS);
    Ok(params)
}

fn span(from: SystemTime, until: SystemTime) -> (OffsetDateTime, OffsetDateTime) {
    (from.into(), until.into())
}

/// Writes a temporary file and renames it, so that no reader sees half a file.
fn save(path: &Path, text: &str, mode: u32) -> Result<(), ClusterError> {
    let unfinished = path.with_extension("new");
    let write = || -> std::io::Result<()> {
        let mut file = fs::File::options().create(true).write(true).truncate(true).mode(mode).open(&unfinished)?;
        file.write_all(text.as_bytes())?;
        fs::rename(&unfinished, path)
    };
    write().map_err(|error| ClusterError::io("write", path, error))
}

#[expect(clippy::needless_pass_by_value, reason = "`map_err` passes the error by value")]
fn failed(error: rcgen::Error) -> ClusterError {
    ClusterError::Certificates { message: error.to_string() }
}
