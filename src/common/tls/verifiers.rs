//! Wraps rustls' verifiers to save any certificate that they refuse. Our error messages describe
//! that certificate, but the verifiers' errors don't include it.

use std::{cell::RefCell, sync::Arc};

use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        VerifierBuilderError, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};

use crate::reasons::Refused;

#[allow(deprecated, reason = "rustls deprecates ring, but released programs rely on it")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

thread_local! {
    /// The last refused certificate. A verifier stores it here, and the task whose handshake failed
    /// takes it out. Both steps happen within one poll of that task, so no other handshake on this
    /// thread can interfere.
    static REFUSED: RefCell<Option<Refused>> = const { RefCell::new(None) };
}

/// Takes the certificate that caused the handshake on this thread to fail just now.
pub(crate) fn refused() -> Option<Refused> {
    REFUSED.take()
}

/// Verifies the other side's certificate, and saves the certificate if it is refused.
#[derive(Debug)]
struct RecordingVerifier<V: ?Sized> {
    verifier: Arc<V>,
    roots: Arc<RootCertStore>,
}

/// Returns the verifier that a client uses for servers' certificates.
pub(crate) fn of_servers(roots: &Arc<RootCertStore>) -> Result<Arc<dyn ServerCertVerifier>, VerifierBuilderError> {
    let verifier = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider()).build()?;
    Ok(Arc::new(RecordingVerifier { verifier, roots: roots.clone() }))
}

/// Returns the verifier that a server uses for clients' certificates.
pub(crate) fn of_clients(
    roots: &Arc<RootCertStore>,
    is_required: bool,
) -> Result<Arc<dyn ClientCertVerifier>, VerifierBuilderError> {
    let builder = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider());
    let verifier = if is_required { builder } else { builder.allow_unauthenticated() }.build()?;
    Ok(Arc::new(RecordingVerifier { verifier, roots: roots.clone() }))
}

impl<V: ?Sized> RecordingVerifier<V> {
    fn keep<T>(
        &self,
        verified: Result<T, Error>,
        own: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
    ) -> Result<T, Error> {
        REFUSED.set(verified.is_err().then(|| Refused::new(own, between, &self.roots)));
        verified
    }
}

impl ServerCertVerifier for RecordingVerifier<WebPkiServerVerifier> {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.keep(self.verifier.verify_server_cert(own, between, name, ocsp_response, now), own, between)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, own, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, own, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}

impl ClientCertVerifier for RecordingVerifier<dyn ClientCertVerifier> {
    fn offer_client_auth(&self) -> bool {
        self.verifier.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.verifier.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.verifier.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.keep(self.verifier.verify_client_cert(own, between, now), own, between)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, own, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, own, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}
