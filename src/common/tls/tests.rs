//! Tests loading valid and invalid certificate files, and handshakes over real sockets.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, date_time_ymd,
};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};
use tower_service::Service;

use crate::{
    acceptor::Acceptor,
    connector::{ConnectFailure, Connector, Dialled},
    error::TlsError,
    group::{Group, Source},
    renewed::Renewed,
};

const LIMIT: Duration = Duration::from_secs(20);

struct Files {
    directory: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

/// Creates a CA in a new temporary directory.
fn files(name: &str) -> Files {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let pair = KeyPair::generate().unwrap();
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("ca.pem"), params.self_signed(&pair).unwrap().pem()).unwrap();
    Files { directory, issuer: Issuer::new(params, pair) }
}

impl Files {
    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Signs a certificate for these hosts, valid between the two `years`.
    fn sign(&self, name: &str, hosts: &[&str], years: (i32, i32), usages: &[ExtendedKeyUsagePurpose]) -> Group {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts).unwrap();
        params.not_before = date_time_ymd(years.0, 1, 1);
        params.not_after = date_time_ymd(years.1, 1, 1);
        params.extended_key_usages = usages.to_vec();
        let pair = KeyPair::generate().unwrap();
        let signed = params.signed_by(&pair, &self.issuer).unwrap();
        let (cert, key) = (format!("{name}.pem"), format!("{name}.key"));
        fs::write(self.path(&cert), signed.pem()).unwrap();
        fs::write(self.path(&key), pair.serialize_pem()).unwrap();
        self.group(&cert, &key, "ca.pem")
    }

    fn group(&self, cert: &str, key: &str, ca: &str) -> Group {
        let [cert, key, ca] = [cert, key, ca].map(|name| Source::File(self.path(name)));
        Group { identity: Some((cert, key)), ca: Some(ca), member: None }
    }

    fn good(&self, name: &str) -> Group {
        self.sign(name, &["localhost", "127.0.0.1"], (2020, 4000), &[])
    }
}

fn error_of(group: &Group) -> String {
    group.check().unwrap_err().to_string()
}

#[test]
fn valid_files_pass_and_errors_name_the_bad_file() {
    let files = files("one");
    let good = files.good("node");
    assert_eq!(good.check(), Ok(()));
    let expired = files.sign("old", &["localhost"], (2001, 2002), &[]);
    assert!(
        error_of(&expired).ends_with("old.pem expired at 2002-01-01T00:00:00Z; renew it"),
        "{}",
        error_of(&expired)
    );
    let early = files.sign("early", &["localhost"], (3000, 4000), &[]);
    assert!(error_of(&early).contains("is not valid before 3000-01-01T00:00:00Z"), "{}", error_of(&early));

    let other = files.good("other");
    let with = |cert: &str, key: &str, ca: &str| files.group(cert, key, ca);
    assert_eq!(other.check(), Ok(()));
    assert!(matches!(with("node.pem", "other.key", "ca.pem").check(), Err(TlsError::Mismatch { .. })));
    assert!(error_of(&with("nowhere.pem", "node.key", "ca.pem")).contains("nowhere.pem can't be read: No such file"));
    assert!(
        error_of(&with("node.key", "node.key", "ca.pem")).contains("node.key holds no certificate; it must be PEM")
    );
    assert!(error_of(&with("node.pem", "node.pem", "ca.pem")).contains("node.pem holds no key that can be read"));
    assert!(error_of(&with("node.pem", "node.key", "node.key")).contains("node.key holds no certificate"));
    fs::write(files.path("junk"), b"-----BEGIN CERTIFICATE-----\n!!!!\n-----END CERTIFICATE-----\n").unwrap();
    assert!(error_of(&with("junk", "node.key", "ca.pem")).contains("junk can't be read as certificates"));
    fs::write(files.path("empty"), "\r\n").unwrap();
    assert!(error_of(&with("node.pem", "node.key", "empty")).contains("empty is empty; a PEM file is needed"));
    fs::write(files.path("node.der"), [0x30, 0x82, 1, 0, 0, 0]).unwrap();
    assert!(error_of(&with("node.der", "node.key", "ca.pem")).contains("node.der is DER or PKCS#12, and not PEM"));
    fs::write(files.path("cut"), b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n").unwrap();
    assert!(error_of(&with("node.pem", "node.key", "cut")).contains("cut holds an invalid CA certificate"));
    assert!(error_of(&with("cut", "node.key", "ca.pem")).contains("cut"));
    fs::write(files.path("huge"), vec![b'\n'; (1 << 20) + 1]).unwrap();
    assert!(error_of(&with("huge", "node.key", "ca.pem")).contains("more than 1048576 bytes"));
    assert!(error_of(&with(".", "node.key", "ca.pem")).contains("it is a directory"));
}

/// Covers the forms that Windows editors, secret stores and `cat` produce.
#[test]
fn certificates_and_keys_are_read_however_they_were_saved() {
    let (files, two) = (files("one"), files("two"));
    let good = files.good("node");
    let utf16 = |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
    for name in ["node.pem", "node.key", "ca.pem"] {
        let clean = fs::read_to_string(files.path(name)).unwrap();
        let marked = format!("\u{feff}{clean}");
        for odd in [
            marked.clone().into_bytes(),
            utf16(&marked),
            clean.replace('\n', "\r\n").into_bytes(),
            clean.replace('\n', "  \n").into_bytes(),
            clean.replace('\n', "\\n").into_bytes(),
            [b"Bag Attributes\n    friendlyName: M\xfcller\n", clean.as_bytes()].concat(),
        ] {
            fs::write(files.path(name), &odd).unwrap();
            assert_eq!(good.check(), Ok(()), "{name}: {}", String::from_utf8_lossy(&odd));
        }
        fs::write(files.path(name), clean).unwrap();
    }
    let ca = fs::read_to_string(files.path("ca.pem")).unwrap();
    let other = fs::read_to_string(two.path("ca.pem")).unwrap();
    fs::write(files.path("ca.pem"), format!("\u{feff}{other}\u{feff}{ca}")).unwrap();
    assert_eq!(good.check(), Ok(()), "the second of two files in one is read, too");
}

#[test]
fn a_members_certificate_is_verified_against_its_own_cas() {
    use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    let (one, two) = (files("one"), files("two"));
    let member = |group: Group, host: &str| Group { member: Some(host.to_owned()), ..group };
    assert_eq!(member(one.good("node"), "127.0.0.1").check(), Ok(()));
    let both = one.sign("both", &["node1.example.org", "::1"], (2020, 4000), &[ServerAuth, ClientAuth]);
    assert_eq!(member(both.clone(), "node1.example.org").check(), Ok(()));
    assert_eq!(member(both, "[::1]").check(), Ok(()));
    let why = error_of(&member(one.good("node"), "node2.example.org"));
    assert!(why.ends_with("is for localhost, 127.0.0.1, and not for node2.example.org"), "{why}");
    let half = one.sign("half", &["localhost"], (2020, 4000), &[ServerAuth]);
    let why = error_of(&member(half, "localhost"));
    assert!(why.contains("not for both directions") && why.contains("(it names serverAuth)"), "{why}");
    let foreign = Group { ca: Some(Source::File(two.path("ca.pem"))), ..one.good("node") };
    let why = error_of(&member(foreign, "localhost"));
    assert!(why.contains("is not signed by a CA of this group (it knows CN=two), but by CN=one"), "{why}");
}

/// Starts a server that greets each connection and then echoes its input. Returns the port.
async fn serve(acceptor: Acceptor) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        loop {
            let (stream, peer) = listener.accept().await.unwrap();
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                let Some(mut stream) = acceptor.accept(stream, peer, LIMIT).await else { return };
                let _ = stream.write_all(b"hello").await;
                let _ = stream.flush().await;
                let (mut from, mut to) = tokio::io::split(stream);
                let _ = tokio::io::copy(&mut from, &mut to).await;
            });
        }
    });
    port
}

async fn dial(connector: &Connector, host: &str, port: u16) -> Result<Dialled, ConnectFailure> {
    let uri = format!("https://{host}:{port}").parse().unwrap();
    tokio::time::timeout(LIMIT, connector.clone().call(uri)).await.unwrap()
}

/// Connects, expects a refusal, and returns its message.
async fn refused(connector: &Connector, host: &str, port: u16) -> String {
    match dial(connector, host, port).await {
        Err(ConnectFailure::Untrusted(why)) => why,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn both_sides_verify_each_others_certificates() {
    let (one, two) = (files("one"), files("two"));
    let port = serve(Acceptor::new(one.good("server")).unwrap()).await;
    let client = |group| Connector::new(group, None).unwrap();

    let good = client(one.good("client"));
    let mut stream = dial(&good, "127.0.0.1", port).await.unwrap().into_inner();
    stream.write_all(b" and more").await.unwrap();
    let mut heard = [0; 14];
    stream.read_exact(&mut heard).await.unwrap();
    assert_eq!(&heard, b"hello and more");
    dial(&good, "localhost", port).await.unwrap();

    // The client refuses the server's certificate.
    let group = Group { ca: Some(Source::File(two.path("ca.pem"))), ..one.good("client") };
    let why = refused(&client(group), "localhost", port).await;
    assert!(why.starts_with("the server's certificate is not signed by a CA in "), "{why}");
    assert!(why.contains("ca.pem (it knows CN=two), but by CN=one: name the CA"), "{why}");
    let other_name = Connector::new(one.good("client"), Some("other.example.org")).unwrap();
    let why = refused(&other_name, "localhost", port).await;
    assert!(why.contains("is not for other.example.org, but for localhost, 127.0.0.1"), "{why}");

    // The server refuses the client's certificate.
    let none = Group { identity: None, ..one.good("client") };
    let why = refused(&client(none), "localhost", port).await;
    assert!(why.contains("requires a client certificate"), "{why}");
    let foreign = Group { ca: Some(Source::File(one.path("ca.pem"))), ..two.good("client") };
    let why = refused(&client(foreign), "localhost", port).await;
    assert!(why.contains("does not know the CA"), "{why}");
    let server_only = one.sign("wrong", &[], (2020, 4000), &[ExtendedKeyUsagePurpose::ServerAuth]);
    let why = refused(&client(server_only), "localhost", port).await;
    assert!(why.contains("refuses this side's certificate"), "{why}");
    assert!(why.ends_with("its extended key usage is serverAuth, and clientAuth is needed"), "{why}");

    // One side doesn't use TLS.
    let mut plain = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    plain.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
    let mut heard = Vec::new();
    let _ = tokio::time::timeout(LIMIT, plain.read_to_end(&mut heard)).await.unwrap();
    assert!(!heard.windows(5).any(|window| window == b"hello"), "{heard:?}");
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let plain_port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        // Send an empty SETTINGS frame, as a plaintext HTTP/2 server would.
        stream.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();
        let _ = stream.read_to_end(&mut Vec::new()).await;
    });
    let why = refused(&good, "127.0.0.1", plain_port).await;
    assert!(why.contains("does not speak TLS"), "{why}");
}

#[test]
fn a_server_needs_a_certificate_and_a_client_a_ca() {
    let files = files("one");
    assert!(Acceptor::new(Group { identity: None, ..files.good("node") }).is_err());
    assert!(Connector::new(Group { ca: None, ..files.good("node") }, None).is_err());
    assert!(Connector::new(files.good("node"), Some("no name")).is_err());
}

#[test]
fn the_bytes_of_a_key_are_not_shown() {
    let source = Source::Given { name: "the given key", pem: b"secret".to_vec() };
    assert_eq!(format!("{source:?}"), "Source(the given key)");
}

#[test]
fn a_reload_adopts_valid_files_and_ignores_invalid_ones() {
    let (one, two) = (files("one"), files("two"));
    let group = one.good("node");
    let own = |material: &crate::material::Material| {
        Ok(material.identity.as_ref().map(|pair| pair.cert.clone()).unwrap_or_default())
    };
    let renewed = std::sync::Arc::new(Renewed::new(group.clone(), true, own).unwrap());
    let now = || renewed.now();
    let first = now();
    renewed.reload();
    assert_eq!(now(), first, "nothing is new");

    one.good("node");
    renewed.reload();
    let second = now();
    assert_ne!(second, first);

    // Try a new key without its certificate, an expired certificate, and a deleted file.
    let cert = |name: &str| one.path(name);
    let keep = fs::read(cert("node.key")).unwrap();
    let replace = |bytes: &[u8], path: &Path| fs::write(path, bytes).unwrap();
    one.good("other");
    replace(&fs::read(cert("other.key")).unwrap(), &cert("node.key"));
    renewed.reload();
    renewed.reload();
    assert_eq!(now(), second);
    one.sign("node", &["localhost"], (2001, 2002), &[]);
    renewed.reload();
    assert_eq!(now(), second);
    fs::remove_file(cert("node.pem")).unwrap();
    renewed.reload();
    assert_eq!(now(), second);

    replace(&fs::read(cert("other.pem")).unwrap(), &cert("node.pem"));
    replace(&fs::read(cert("other.key")).unwrap(), &cert("node.key"));
    renewed.reload();
    let third = now();
    assert_ne!(third, second);
    // The CA file is reloaded too, and an invalid one is ignored.
    replace(&keep, &cert("ca.pem"));
    renewed.reload();
    assert_eq!(now(), third);
    replace(&fs::read(two.path("ca.pem")).unwrap(), &cert("ca.pem"));
    renewed.reload();
    assert_eq!(now(), third, "the same certificate, with other CAs");
}

#[tokio::test]
async fn an_extra_alpn_protocol_works_only_on_ports_that_enable_it() {
    let files = files("one");
    let (with, without) = (Acceptor::new(files.good("server")).unwrap(), Acceptor::new(files.good("server")).unwrap());
    let (with, without) = (serve(with.also(b"another")).await, serve(without).await);
    let connector = Connector::new(files.good("client"), None).unwrap();
    let dial_for = async |port: u16| connector.dial(&format!("127.0.0.1:{port}"), b"another").await;

    let mut stream = dial_for(with).await.unwrap();
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"another"[..]));
    let mut heard = [0; 5];
    stream.read_exact(&mut heard).await.unwrap();
    assert_eq!(&heard, b"hello");
    dial_for(without).await.expect_err("nobody there speaks it");
    // HTTP/2 still works on the same port.
    dial(&connector, "127.0.0.1", with).await.unwrap();

    let stranger = Connector::new(Group { identity: None, ..files.good("stranger") }, None).unwrap();
    match stranger.dial(&format!("127.0.0.1:{with}"), b"another").await {
        // In TLS 1.3 the handshake succeeds, and the refusal arrives with the first read.
        Ok(mut stream) => drop(stream.read_exact(&mut heard).await.expect_err("it has no certificate")),
        Err(error) => drop(error),
    }
}

/// Returns whether a client port adopts the certificate that `renew` writes to `node.pem`.
fn adopts(files: &Files, host: &str, peers: Option<Group>, renew: impl FnOnce()) -> bool {
    let own = |material: &crate::material::Material| Ok(material.certificate().cloned());
    let renewed = Renewed::new(Group { ca: None, ..files.good("node") }, true, own).unwrap();
    let renewed = renewed.expecting(crate::Expected { host: host.to_owned(), peers });
    let first = renewed.now();
    renew();
    renewed.reload();
    renewed.now() != first
}

#[test]
fn a_client_port_refuses_a_renewal_that_would_lock_its_clients_out() {
    let (one, two) = (files("one"), files("two"));
    let renamed = || drop(one.sign("node", &["other.test", "127.0.0.1"], (2020, 4000), &[]));
    assert!(!adopts(&one, "localhost", None, renamed));
    assert!(adopts(&one, "127.0.0.1", None, renamed));
    assert!(adopts(&one, "never.named.test", None, renamed));

    let peers = |name: &str| Some(Group { member: Some("localhost".to_owned()), ..one.good(name) });
    assert!(!adopts(&one, "127.0.0.1", peers("node"), renamed), "the peer port refuses the same file");
    assert!(adopts(&one, "127.0.0.1", peers("peer"), renamed), "the peer port has its own file");
    let foreign = || {
        two.good("node");
        for name in ["node.pem", "node.key"] {
            fs::copy(two.path(name), one.path(name)).unwrap();
        }
    };
    assert!(!adopts(&one, "localhost", peers("node"), foreign));
    assert!(adopts(&one, "localhost", peers("node"), || drop(one.good("node"))));
}

#[test]
fn an_intermediate_certificate_outside_its_dates_is_an_error_of_time() {
    let mut files = files("root");
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.distinguished_name.push(DnType::CommonName, "between");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_before = date_time_ymd(3000, 1, 1);
    let pair = KeyPair::generate().unwrap();
    let between = params.signed_by(&pair, &files.issuer).unwrap().pem();
    files.issuer = Issuer::new(params, pair);
    let group = Group { member: Some("localhost".to_owned()), ..files.good("node") };
    fs::write(files.path("node.pem"), fs::read_to_string(files.path("node.pem")).unwrap() + &between).unwrap();
    assert!(matches!(group.check(), Err(crate::TlsError::TooEarly { .. })), "{:?}", group.check());
}
