//! An HTTP service for saga steps, which records its requests and answers as the test says.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex},
};

use ringfence_cluster::certs::Certificate;
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    sync::watch,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ServerConfig,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    },
};

use crate::common::listen;

/// A pseudo status that makes the service never answer.
pub const SILENCE: &str = "";
/// A pseudo status that makes the service wait until the test sets another status for the path.
pub const HELD: &str = "held";

#[derive(Clone, Debug)]
pub struct Call {
    pub method: String,
    pub path: String,
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

pub struct StepService {
    pub address: String,
    answers: watch::Sender<BTreeMap<&'static str, (&'static str, &'static str)>>,
    calls: Mutex<Vec<Call>>,
}

impl StepService {
    /// Answers 200 to everything, until told otherwise. With a certificate, it speaks HTTPS.
    pub async fn start(certificate: Option<Certificate>) -> Arc<Self> {
        let tls = certificate.map(|files| {
            let chain = vec![CertificateDer::from_pem_file(files.cert).unwrap()];
            let key = PrivateKeyDer::from_pem_file(files.key).unwrap();
            #[allow(deprecated, reason = "rustls deprecates ring, on which the product's TLS is built")]
            let config = ServerConfig::builder().with_no_client_auth().with_single_cert(chain, key).unwrap();
            TlsAcceptor::from(Arc::new(config))
        });
        let (listener, address) = listen().await;
        let service = Arc::new(Self { address, answers: watch::Sender::default(), calls: Mutex::default() });
        let serving = service.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (service, tls) = (serving.clone(), tls.clone());
                tokio::spawn(async move {
                    match tls {
                        Some(tls) => service.serve(tls.accept(stream).await?).await,
                        None => service.serve(stream).await,
                    }
                });
            }
        });
        service
    }

    /// Sets a path's answer. Header lines may follow the status.
    pub fn answer(&self, path: &'static str, status: &'static str, body: &'static str) {
        self.answers.send_modify(|answers| _ = answers.insert(path, (status, body)));
    }

    /// The requests of one run.
    pub fn calls(&self, run: &str) -> Vec<Call> {
        self.calls.lock().unwrap().iter().filter(|call| call.headers["ringfence-run"] == run).cloned().collect()
    }

    /// The paths that a run has called. Retries are left out.
    pub fn paths(&self, run: &str) -> Vec<String> {
        let mut paths: Vec<_> = self.calls(run).into_iter().map(|call| call.path).collect();
        paths.dedup();
        paths
    }

    async fn serve(&self, stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
        let mut lines = BufReader::new(stream).lines();
        let Some(first) = lines.next_line().await? else { return Ok(()) };
        let (method, path) = first.trim_end_matches(" HTTP/1.1").split_once(' ').unwrap();
        let mut headers = BTreeMap::new();
        while let Some((name, value)) = lines.next_line().await?.unwrap_or_default().split_once(": ") {
            headers.insert(name.to_lowercase(), value.to_owned());
        }
        let length = headers.get("content-length").map_or(0, |length| length.parse().unwrap());
        let (stream, mut body) = (lines.get_mut(), vec![0; length]);
        stream.read_exact(&mut body).await?;
        let call = Call { method: method.into(), path: path.into(), headers, body: String::from_utf8(body).unwrap() };
        let mut answers = self.answers.subscribe();
        let (mut status, mut answer) = answers.borrow().get(path).copied().unwrap_or(("200 OK", ""));
        self.calls.lock().unwrap().push(call);
        if status == HELD {
            (status, answer) = answers.wait_for(|answers| answers[path].0 != HELD).await.unwrap()[path];
        }
        if status == SILENCE {
            return stream.read_u8().await.map(drop);
        }
        let answer =
            format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{answer}", answer.len());
        stream.write_all(answer.as_bytes()).await?;
        stream.shutdown().await
    }
}
