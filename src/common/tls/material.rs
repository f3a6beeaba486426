//! Converts PEM to rustls' types, and runs every check that is possible without a peer.

use std::{sync::Arc, time::Duration};

use rustls::{
    CertificateError, Error, InconsistentKeys, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    sign::CertifiedKey,
};

use crate::{
    authorities,
    details::{Details, date},
    error::TlsError,
    group::{Contents, Group, Source},
    reasons::{self, Refused},
    verifiers::{self, provider},
};

/// The parsed certificates and key of a group.
pub(crate) struct Material {
    pub(crate) identity: Option<Arc<CertifiedKey>>,
    pub(crate) roots: Option<Arc<RootCertStore>>,
    pub(crate) expires: Option<Expiry>,
}

/// The first expiry among this side's certificate, the intermediate ones and the CA.
#[derive(Clone)]
pub(crate) struct Expiry {
    /// The last second in which all are valid.
    pub(crate) at: UnixTime,
    /// The file that needs renewing.
    pub(crate) file: String,
}

impl Material {
    /// This side's own certificate.
    pub(crate) fn certificate(&self) -> Option<&CertificateDer<'static>> {
        self.identity.as_ref()?.cert.first()
    }
}

impl Group {
    /// Reads the files and checks that they have what [`Acceptor::new`](crate::Acceptor::new) and
    /// [`Connector::new`](crate::Connector::new) need.
    ///
    /// # Errors
    /// The first problem found.
    pub fn check(&self) -> Result<(), TlsError> {
        make(self, &self.read()?).map(drop)
    }
}

/// Parses a group's files. Fails unless all of them are usable now.
pub(crate) fn make(group: &Group, contents: &Contents) -> Result<Material, TlsError> {
    let now = UnixTime::now();
    let roots = group.ca.as_ref().map(|source| roots(source, &contents.ca)).transpose()?;
    let mut material = Material { identity: None, roots: roots.map(Arc::new), expires: None };
    if let Some((cert, key)) = &group.identity {
        let pair = pair((cert, &contents.cert), (key, &contents.key))?;
        let mut expiry = Expiry { at: valid_until(cert, &pair.cert, now)?, file: cert.to_string() };
        if let Some(ca) = &group.ca
            && let Some(at) = authorities::valid_until(&certificates(ca, &contents.ca)?, &pair.cert, now)
            && at < expiry.at
        {
            expiry = Expiry { at, file: ca.to_string() };
        }
        material.expires = Some(expiry);
        if let (Some(host), Some(roots)) = (&group.member, &material.roots) {
            verify_as_member(cert, &pair.cert, host, roots, now)?;
        }
        material.identity = Some(Arc::new(pair));
    }
    Ok(material)
}

fn form(source: &Source, why: impl Into<String>) -> TlsError {
    TlsError::Form { file: source.to_string(), why: why.into() }
}

fn certificates(source: &Source, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    const WANTED: &str = "it must be PEM, with -----BEGIN CERTIFICATE----- before each";
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let read = read.map_err(|error| form(source, format!("can't be read as certificates ({error}); {WANTED}")))?;
    if !read.is_empty() {
        return Ok(read);
    }
    let found = sections(pem);
    let found = if found.is_empty() { String::new() } else { format!("; it holds {}", found.join(", ")) };
    let advice = if found.contains("REQUEST") { ", which a CA has yet to sign" } else { "" };
    Err(form(source, format!("holds no certificate; {WANTED}{found}{advice}")))
}

/// Lists the kinds of sections in a PEM file, from their BEGIN lines.
fn sections(pem: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(pem);
    let kinds = text.lines().filter_map(|line| line.trim().strip_prefix("-----BEGIN ")?.strip_suffix("-----"));
    kinds.map(|kind| kind.escape_debug().to_string()).collect()
}

fn roots(source: &Source, pem: &[u8]) -> Result<RootCertStore, TlsError> {
    let mut store = RootCertStore::empty();
    for certificate in certificates(source, pem)? {
        let added = store.add(certificate.clone());
        added.map_err(|error| {
            let why = match error {
                Error::InvalidCertificate(error) => reasons::certificate(&error, "", Some(&alone(&certificate))),
                other => other.to_string(),
            };
            form(source, format!("holds an invalid CA certificate: it {why}"))
        })?;
    }
    Ok(store)
}

/// Describes a refused certificate by itself, without intermediates or CAs.
fn alone(certificate: &CertificateDer<'_>) -> Refused {
    Refused::new(certificate, &[], &Arc::new(RootCertStore::empty()))
}

fn pair((cert, cert_pem): (&Source, &[u8]), (key, key_pem): (&Source, &[u8])) -> Result<CertifiedKey, TlsError> {
    const WANTED: &str = "it must be PEM, with one PRIVATE KEY that isn't encrypted: ECDSA P-256 or P-384, Ed25519, or RSA of 2048 bits or more";
    let chain = certificates(cert, cert_pem)?;
    let text = String::from_utf8_lossy(key_pem);
    let mut heads = text.lines().filter(|line| ["-----BEGIN", "Proc-Type:"].iter().any(|head| line.starts_with(head)));
    if heads.any(|head| head.contains("ENCRYPTED")) {
        let why = format!("holds a key that is encrypted; `openssl pkey -in {key} -out NEW` decrypts it; {WANTED}");
        return Err(form(key, why));
    }
    let read = PrivateKeyDer::from_pem_slice(key_pem).map_err(|error| {
        let found = sections(key_pem);
        let found = if found.is_empty() { error.to_string() } else { format!("it holds {}", found.join(", ")) };
        form(key, format!("holds no key that can be read ({found}); {WANTED}"))
    })?;
    let own = chain.first().cloned();
    let pair = CertifiedKey::from_der(chain, read, &provider());
    pair.map_err(|error| match error {
        Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
            TlsError::Mismatch { cert: cert.to_string(), key: key.to_string() }
        }
        Error::InvalidCertificate(error) => {
            let refused = own.as_ref().map(alone);
            form(cert, format!("holds a certificate that {}", reasons::certificate(&error, "", refused.as_ref())))
        }
        _ => {
            let kind = own
                .and_then(|own| Details::read(&own))
                .map_or_else(String::new, |own| format!(" (by its certificate: {})", own.key));
            form(key, format!("holds a key of a kind that isn't known{kind}; {WANTED}"))
        }
    })
}

/// Returns the last second in which a whole chain is valid. Fails if the first certificate has
/// expired or isn't valid yet. An expired intermediate certificate isn't an error, since the other
/// side may have a renewed copy of that certificate.
fn valid_until(source: &Source, chain: &[CertificateDer<'_>], now: UnixTime) -> Result<UnixTime, TlsError> {
    let mut times = chain.iter().map(validity);
    let first = times.next().flatten();
    let (from, until) = first.ok_or_else(|| form(source, "holds a certificate without a validity period"))?;
    let file = source.to_string();
    if now > until {
        return Err(TlsError::Expired { file, at: date(until) });
    }
    if now < from {
        return Err(TlsError::TooEarly { file, at: date(from) });
    }
    Ok(times.flatten().map(|(_, until)| until).fold(until, UnixTime::min))
}

/// Returns the start and end of a certificate's validity. It verifies the certificate at a far
/// future and a far past time, and takes the dates from webpki's errors. webpki checks the time
/// first, so no CA is needed.
fn validity(certificate: &CertificateDer<'_>) -> Option<(UnixTime, UnixTime)> {
    let certificate = webpki::EndEntityCert::try_from(certificate).ok()?;
    let ask = |seconds: u64| {
        let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let usage = webpki::KeyUsage::server_auth();
        certificate.verify_for_usage(&[], &[], &[], time, usage, None, None).err()
    };
    let until = match ask(u64::MAX) {
        Some(webpki::Error::CertExpired { not_after, .. }) => not_after,
        _ => return None,
    };
    let from = match ask(0) {
        Some(webpki::Error::CertNotValidYet { not_before, .. }) => not_before,
        _ => UnixTime::since_unix_epoch(Duration::ZERO),
    };
    Some((from, until))
}

/// Verifies this member's certificate as the other members will: both when they connect to this
/// member and when they accept its connections.
fn verify_as_member(
    source: &Source,
    chain: &[CertificateDer<'_>],
    host: &str,
    roots: &Arc<RootCertStore>,
    now: UnixTime,
) -> Result<(), TlsError> {
    let Some((own, between)) = chain.split_first() else { return Ok(()) };
    let refused = |why: String| TlsError::Refused { file: source.to_string(), why };
    let name =
        server_name(host).ok_or_else(|| refused(format!("can't be for {host:?}, which is not a valid host name")))?;
    let describe = |error: Error| match error {
        // These two are the dates of an intermediate certificate.
        Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. }) => {
            TlsError::Expired { file: source.to_string(), at: date(not_after) }
        }
        Error::InvalidCertificate(CertificateError::NotValidYetContext { not_before, .. }) => {
            TlsError::TooEarly { file: source.to_string(), at: date(not_before) }
        }
        Error::InvalidCertificate(error) => {
            refused(describe_own_problem(&error, source, &Refused::new(own, between, roots)))
        }
        other => refused(format!("can't be checked: {other}")),
    };
    let verifier = verifiers::of_servers(roots).map_err(|error| refused(error.to_string()))?;
    verifier.verify_server_cert(own, between, &name, &[], now).map_err(describe)?;
    let verifier = verifiers::of_clients(roots, true).map_err(|error| refused(error.to_string()))?;
    verifier.verify_client_cert(own, between, now).map_err(describe)?;
    Ok(())
}

fn describe_own_problem(error: &CertificateError, source: &Source, refused: &Refused) -> String {
    match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            format!(
                "is not signed by a CA of this group{}. The other members verify it against these CAs: name the CA that signed it, put \
                 the certificate of an intermediate CA after it in its file, or take another certificate",
                refused.signer()
            )
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            let own = refused.chain.first().and_then(|own| Details::read(own)).and_then(|own| own.purposes);
            let names = own.map_or_else(String::new, |purposes| format!(" (it names {})", purposes.join(", ")));
            format!(
                "is not for both directions: members use it as client and server, so its extended key usage{names}, \
                 if it has any, must name server and client authentication (serverAuth, clientAuth)"
            )
        }
        other => reasons::certificate(other, &source.to_string(), Some(refused)),
    }
}

/// Converts a host to the name that its certificate must have.
pub(crate) fn server_name(host: &str) -> Option<ServerName<'static>> {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    ServerName::try_from(bare.to_owned()).ok()
}
