//! The name in a certificate, by which a server knows whom it serves.

use rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

use crate::der::{element, tag::OBJECT_IDENTIFIER};

/// The identifier of a common name: 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
/// UTF8String, PrintableString, IA5String, TeletexString: what ASCII is the same in.
const STRINGS: [u8; 4] = [0x0c, 0x13, 0x16, 0x14];

/// Its SPIFFE id, or else its common name, or else its first URI or DNS name.
///
/// Issuers of SPIFFE ids may put a DNS name into the common name, which many programs share.
pub fn name(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let spiffe_id = certificate.valid_uri_names().find(|uri| is_spiffe_id(uri)).map(str::to_owned);
    let other = || certificate.valid_uri_names().chain(certificate.valid_dns_names()).next().map(str::to_owned);
    spiffe_id.or_else(|| common_name(certificate.subject())).or_else(other).filter(|name| !name.is_empty())
}

/// Schemes of URIs have no case.
fn is_spiffe_id(uri: &str) -> bool {
    const SCHEME: &str = "spiffe://";
    uri.get(..SCHEME.len()).is_some_and(|scheme| scheme.eq_ignore_ascii_case(SCHEME))
}

/// A subject is a sequence of sets of pairs, of an identifier and a value.
fn common_name(mut subject: &[u8]) -> Option<String> {
    while let Some((_, mut set, rest)) = element(subject) {
        subject = rest;
        while let Some((_, pair, rest)) = element(set) {
            set = rest;
            let (kind, identifier, value) = element(pair)?;
            let (string, text, _) = element(value)?;
            if (kind, identifier) == (OBJECT_IDENTIFIER, COMMON_NAME) && STRINGS.contains(&string) {
                return String::from_utf8(text.to_vec()).ok();
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair, SanType};

    use super::*;

    /// Names with a colon are URIs.
    fn certificate(common_name: Option<&str>, names: &[&str]) -> CertificateDer<'static> {
        let name = |name: &&str| match name.contains(':') {
            true => SanType::URI((*name).try_into().unwrap()),
            false => SanType::DnsName((*name).try_into().unwrap()),
        };
        let mut params = CertificateParams::default();
        params.subject_alt_names = names.iter().map(name).collect();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "o".repeat(200));
        if let Some(common_name) = common_name {
            params.distinguished_name.push(DnType::CommonName, common_name);
        }
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().into()
    }

    #[test]
    fn the_common_name_comes_before_others() {
        assert_eq!(name(&certificate(Some("größe"), &["a.example"])).as_deref(), Some("größe"));
        assert_eq!(name(&certificate(None, &["a.example"])).as_deref(), Some("a.example"));
        assert_eq!(name(&certificate(Some("web"), &["https://a.example"])).as_deref(), Some("web"));
        assert_eq!(name(&certificate(None, &[])), None);
    }

    #[test]
    fn a_spiffe_id_comes_before_the_common_name() {
        let id = "spiffe://example.org/ns/shop/sa/web";
        for common_name in [None, Some("web.example")] {
            let found = name(&certificate(common_name, &["web.example", "https://web.example", id]));
            assert_eq!(found.as_deref(), Some(id));
        }
    }
}
