//! Keeps a client port from adopting a renewed certificate that would lock its clients out.

use rustls::pki_types::CertificateDer;

use crate::{
    error::TlsError,
    group::{Contents, Group},
    material::{self, server_name},
};

/// What a client port expects of a renewed certificate. The first certificate needn't meet it,
/// because the member can't know under which names its clients call it, or which CAs they trust.
#[derive(Clone, Debug)]
pub struct Expected {
    /// The host that the member advertises to clients. If the certificate in use has this name,
    /// the next one must have it too.
    pub host: String,
    /// The peer port's group. If it has the same certificate file, both ports refuse alike.
    pub peers: Option<Group>,
}

impl Expected {
    /// Checks that `new`, which was read from `contents`, may replace the certificate `old`.
    pub(crate) fn check(
        &self,
        group: &Group,
        contents: &Contents,
        [old, new]: [&CertificateDer<'_>; 2],
    ) -> Result<(), TlsError> {
        let Some((cert, _)) = group.identity.as_ref().filter(|_| old != new) else { return Ok(()) };
        if let Some(peers) = &self.peers
            && peers.identity.as_ref().is_some_and(|(theirs, _)| theirs == cert)
        {
            material::make(peers, &Contents { ca: peers.read()?.ca, ..contents.clone() })?;
        }
        if self.is_named_by(old) && !self.is_named_by(new) {
            let host = &self.host;
            let why =
                format!("is not for {host}, unlike the previous one; add that name, or restart the member to drop it");
            return Err(TlsError::Refused { file: cert.to_string(), why });
        }
        Ok(())
    }

    fn is_named_by(&self, certificate: &CertificateDer<'_>) -> bool {
        let parsed = webpki::EndEntityCert::try_from(certificate).ok().zip(server_name(&self.host));
        parsed.is_some_and(|(certificate, name)| certificate.verify_is_valid_for_subject_name(&name).is_ok())
    }
}
