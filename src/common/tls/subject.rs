//! The name and the subject in a certificate, by which a server knows its client.

use rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

use crate::der::{dotted, element, elements, expect, tag::OBJECT_IDENTIFIER};

/// The identifier of a common name: 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
/// UTF8String, PrintableString, IA5String, TeletexString: what ASCII is the same in.
const STRINGS: [u8; 4] = [0x0c, 0x13, 0x16, 0x14];

/// BMPString, which is UTF-16.
const WIDE_STRING: u8 = 0x1e;
/// The attributes that RFC 2253 writes by name.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Its SPIFFE id, or else its common name, or else its first URI or DNS name.
///
/// Issuers of SPIFFE ids may put a DNS name into the common name, which many programs share.
pub fn name(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let spiffe_id = certificate.valid_uri_names().find(|uri| is_spiffe_id(uri)).map(str::to_owned);
    let other = || certificate.valid_uri_names().chain(certificate.valid_dns_names()).next().map(str::to_owned);
    spiffe_id.or_else(|| common_name(certificate.subject())).or_else(other).filter(|name| !name.is_empty())
}

/// The whole subject in the form of RFC 2253, as Java writes it: `CN=kafka,O=prod`.
pub fn whole(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let part = |set| Some(elements(set).map(|(_, pair)| attribute(pair)).collect::<Option<Vec<_>>>()?.join("+"));
    let mut parts = elements(certificate.subject()).map(|(_, set)| part(set)).collect::<Option<Vec<_>>>()?;
    parts.reverse();
    Some(parts.join(","))
}

fn attribute(pair: &[u8]) -> Option<String> {
    let (identifier, value) = expect(OBJECT_IDENTIFIER, pair)?;
    let (identifier, (kind, contents, _)) = (dotted(identifier), element(value)?);
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == identifier).map(|(_, keyword)| *keyword);
    let text = match (kind, contents.as_chunks()) {
        (WIDE_STRING, (pairs, [])) => {
            String::from_utf16(&pairs.iter().copied().map(u16::from_be_bytes).collect::<Vec<_>>()).ok()
        }
        _ => String::from_utf8(contents.to_vec()).ok().filter(|_| STRINGS.contains(&kind)),
    };
    Some(match (keyword, text) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escaped(&text)),
        _ => {
            let digits: Vec<_> = value.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{}=#{}", keyword.unwrap_or(&identifier), digits.concat())
        }
    })
}

fn escaped(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(BLANKS).len()..text.trim_end_matches(BLANKS).len();
    let escape = |(at, char): (usize, char)| match char {
        '\0' => "\\00".to_owned(),
        _ if ",=+<>#;\"\\".contains(char) || !inner.contains(&at) => format!("\\{char}"),
        _ => char.to_string(),
    };
    text.char_indices().map(escape).collect()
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
    fn the_whole_subject_begins_with_its_last_part() {
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 5]), "7");
        params.distinguished_name.push(DnType::OrganizationName, " Größe, Inc. ");
        params.distinguished_name.push(DnType::CommonName, "kafka,O=prod");
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap().into();
        assert_eq!(whole(&certificate).unwrap(), r"CN=kafka\,O\=prod,O=\ Größe\, Inc.\ ,2.5.4.5=#0c0137");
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
