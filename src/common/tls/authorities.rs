//! Finds when a group's CA expires. rustls ignores the dates of trusted CAs, but clients that use
//! OpenSSL or Go refuse every certificate of an expired one.

use std::time::Duration;

use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::{asn1_rs::FromDer, certificate::X509Certificate};

use crate::verifiers::provider;

/// One certificate of a CA file.
struct Authority {
    subject: Vec<u8>,
    issuer: Vec<u8>,
    ends_s: u64,
    /// Whether this CA signed this side's chain.
    signed: bool,
}

/// Returns the last second in which the CA that signed `chain`, and the CAs above it, are valid.
/// Other CAs don't count, because a bundle may keep retired ones. If none signed the chain, the CA
/// that lasts longest counts.
pub(crate) fn valid_until(cas: &[CertificateDer<'_>], chain: &[CertificateDer<'_>], now: UnixTime) -> Option<UnixTime> {
    let all: Vec<Authority> = cas.iter().filter_map(|ca| read(ca, has_signed(ca, chain, now))).collect();
    let mut current = all.iter().max_by_key(|ca| (ca.signed, ca.ends_s))?;
    let mut ends_s = current.ends_s;
    // The loop is bounded, because two CAs may have signed each other.
    for _ in 0..all.len() {
        let parents = all.iter().filter(|ca| ca.subject == current.issuer && ca.subject != current.subject);
        let Some(parent) = parents.max_by_key(|ca| ca.ends_s) else { break };
        ends_s = ends_s.min(parent.ends_s);
        current = parent;
    }
    Some(UnixTime::since_unix_epoch(Duration::from_secs(ends_s)))
}

fn read(der: &[u8], signed: bool) -> Option<Authority> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    Some(Authority {
        subject: certificate.subject().as_raw().to_vec(),
        issuer: certificate.issuer().as_raw().to_vec(),
        ends_s: u64::try_from(certificate.validity().not_after.timestamp()).unwrap_or(0),
        signed,
    })
}

/// Checks the signature, because a new CA often has the name of the old one.
fn has_signed(ca: &CertificateDer<'_>, chain: &[CertificateDer<'_>], now: UnixTime) -> bool {
    let Some((own, between)) = chain.split_first() else { return false };
    let Ok(own) = webpki::EndEntityCert::try_from(own) else { return false };
    let Ok(anchor) = webpki::anchor_from_trusted_cert(ca) else { return false };
    let anchors = [anchor];
    let algorithms = provider().signature_verification_algorithms.all;
    own.verify_for_usage(algorithms, &anchors, between, now, webpki::KeyUsage::server_auth(), None, None).is_ok()
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};

    use crate::{
        details::date,
        group::{Group, Source},
        material,
    };

    struct Ca {
        pem: String,
        issuer: Issuer<'static, KeyPair>,
    }

    fn ca(name: &str, last_year: i32, parent: Option<&Ca>) -> Ca {
        let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(last_year, 1, 1);
        let pair = KeyPair::generate().unwrap();
        let signed = match parent {
            Some(parent) => params.signed_by(&pair, &parent.issuer),
            None => params.self_signed(&pair),
        };
        Ca { pem: signed.unwrap().pem(), issuer: Issuer::new(params, pair) }
    }

    /// Names the file that expires first, and the year. The certificate itself lasts until 3500.
    fn first_expiry(signer: &Ca, trusted: &[&Ca]) -> String {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.not_after = date_time_ymd(3500, 1, 1);
        let pair = KeyPair::generate().unwrap();
        let cert = params.signed_by(&pair, &signer.issuer).unwrap().pem();
        let given = |name: &'static str, pem: String| Source::Given { name, pem: pem.into_bytes() };
        let group = Group {
            identity: Some((given("cert", cert), given("key", pair.serialize_pem()))),
            ca: Some(given("ca", trusted.iter().map(|ca| ca.pem.as_str()).collect::<String>())),
            member: None,
        };
        let expiry = material::make(&group, &group.read().unwrap()).unwrap().expires.unwrap();
        format!("{} {:.4}", expiry.file, date(expiry.at))
    }

    #[test]
    fn a_certificate_lasts_no_longer_than_its_ca() {
        for (year, expected) in [(2002, "ca 2002"), (3000, "ca 3000"), (4000, "cert 3500")] {
            let root = ca("root", year, None);
            assert_eq!(first_expiry(&root, &[&root]), expected);
            let between = ca("between", 4000, Some(&root));
            assert_eq!(first_expiry(&between, &[&between, &root]), expected);
        }
    }

    #[test]
    fn only_the_signer_counts_while_the_ca_changes() {
        let old = ca("root", 3000, None);
        let new = ca("root", 4000, None);
        assert_eq!(first_expiry(&old, &[&old, &new]), "ca 3000");
        assert_eq!(first_expiry(&new, &[&old, &new]), "cert 3500");
    }

    #[test]
    fn the_last_ca_counts_if_they_sign_only_clients() {
        let retired = ca("retired", 2002, None);
        let clients = ca("clients", 3000, None);
        assert_eq!(first_expiry(&ca("servers", 4000, None), &[&retired, &clients]), "ca 3000");
    }
}
