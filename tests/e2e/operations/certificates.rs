//! Certificates that expire soon, or can't be used.

use std::{fs, path::Path, process::Command};

use ringfence_cluster::{
    Cluster,
    certs::{Authority, LOCAL_NAMES, Use, Validity},
};
use ringfence_harness::{TestCluster, binaries, cli::Cli, http, wait::poll};
use serde_json::Value;

#[tokio::test]
async fn a_certificate_that_expires_soon_is_reported_wherever_operators_look() {
    let place = tempfile::tempdir().unwrap();
    let authority = Authority::open(place.path()).unwrap();
    let own = authority.sign("node", &LOCAL_NAMES, Use::Node, Validity::Days(3)).unwrap();
    let builder = Cluster::builder().nodes(1).http();
    let builder = builder
        .setting("peer_tls_cert", own.cert.display().to_string())
        .setting("peer_tls_key", own.key.display().to_string())
        .setting("peer_tls_ca", authority.ca().display().to_string());
    let cluster = TestCluster::of(builder).await;
    let node = cluster.node(1);
    let ask = async |address: &str, path: &str| http::ask(address, "GET", path).await.unwrap().body;

    let left = async || {
        let figures = ask(node.http_address().unwrap(), "/metrics").await;
        let name = "ringfence_certificate_left_seconds{port=\"peer\"} ";
        let left = figures.lines().find_map(|line| line.strip_prefix(name)?.parse::<i64>().ok());
        left.unwrap_or_else(|| panic!("{figures}"))
    };
    let day = 24 * 3600;
    assert!((2 * day..=3 * day).contains(&left().await));
    let cli = Cli::plain(&node.endpoint());
    let status = cli.text(&["cluster", "status"]).await;
    assert!(status.contains("node 1: the certificate of its peer port, valid until "), "{status}");
    let member = cli.object(&["cluster", "status"]).await["members"][0].clone();
    assert!(member["peer_certificate_ends_wall_ms"].is_u64(), "{member}");
    assert!(member["client_certificate_ends_wall_ms"].is_null(), "its client port has no TLS: {member}");
    let troubles = async || {
        let overview: Value = serde_json::from_str(&ask(node.client_address(), "/v1/overview").await).unwrap();
        overview["troubles"].to_string()
    };
    let found = troubles().await;
    assert!(found.contains("The certificate of node 1's peer port expires in 2 days"), "{found}");

    // The warning disappears once the certificate is renewed, without a restart.
    authority.sign("node", &LOCAL_NAMES, Use::Node, Validity::Days(90)).unwrap();
    poll("the new certificate to be used", left, |left| *left > 80 * day).await;
    poll("the trouble to go", troubles, |found| !found.contains("certificate")).await;
    let status = cli.text(&["cluster", "status"]).await;
    assert!(!status.contains("certificate"), "{status}");
}

/// Runs these OpenSSL commands. Returns false if OpenSSL isn't installed.
fn openssl(directory: &Path, commands: &[&str]) -> bool {
    for command in commands {
        let words: Vec<&str> = command.split_whitespace().collect();
        match Command::new("openssl").args(&words).current_dir(directory).output() {
            Ok(output) if output.status.success() => {}
            Ok(output) => panic!("openssl {command}: {}", String::from_utf8_lossy(&output.stderr)),
            Err(error) => {
                ringfence_harness::skip(&format!("needs openssl: {error}"));
                return false;
            }
        }
    }
    true
}

/// A certificate with a typical beginner's mistake, and the words that the error message must
/// contain.
struct Attempt {
    name: &'static str,
    /// The extensions for `openssl x509 -req`.
    extensions: Option<&'static str>,
    words: &'static [&'static str],
}

const ATTEMPTS: [Attempt; 3] = [
    Attempt { name: "old", extensions: None, words: &["version 1 of X.509", "version 3 is needed", "-extfile"] },
    Attempt {
        name: "client",
        extensions: Some("subjectAltName=DNS:localhost,IP:127.0.0.1\nextendedKeyUsage=clientAuth\n"),
        words: &["it names clientAuth", "must name server and client authentication"],
    },
    Attempt {
        name: "ca",
        extensions: Some("subjectAltName=DNS:localhost,IP:127.0.0.1\nbasicConstraints=CA:TRUE\n"),
        words: &["basicConstraints CA:TRUE", "CA:FALSE is needed"],
    },
];

#[tokio::test]
async fn certificates_made_by_openssl_are_refused_with_what_they_lack() {
    let place = tempfile::tempdir().unwrap();
    let path = |name: &str| place.path().join(name).display().to_string();
    let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
    let ca = format!("req -x509 {key} -keyout root.key -out root.crt -subj /CN=root -days 9");
    if !openssl(place.path(), &[&ca]) {
        return;
    }
    for Attempt { name, extensions, words } in ATTEMPTS {
        let request = format!("req {key} -keyout {name}.key -out {name}.csr -subj /CN={name}");
        let mut sign =
            format!("x509 -req -in {name}.csr -CA root.crt -CAkey root.key -CAcreateserial -out {name}.crt -days 9");
        if let Some(extensions) = extensions {
            fs::write(path("extensions"), extensions).unwrap();
            sign.push_str(" -extfile extensions");
        }
        assert!(openssl(place.path(), &[&request, &sign]));
        let port = |part: &str, file: &str| format!("peer_tls_{part} = {:?}\n", path(file));
        let files = [("cert", format!("{name}.crt")), ("key", format!("{name}.key")), ("ca", "root.crt".to_owned())];
        let files: String = files.iter().map(|(part, file)| port(part, file)).collect();
        let member = "client_address = \"127.0.0.1:1\"\npeer_address = \"127.0.0.1:2\"\n";
        let config = format!(
            "cluster = \"c\"\nnode_id = 1\ndata_dir = {:?}\nclient_listen = \"127.0.0.1:1\"\npeer_listen = \"127.0.0.1:2\"\n\
             {files}[[members]]\nid = 1\n{member}",
            path("data")
        );
        fs::write(path("node.toml"), config).unwrap();
        let (code, said) = binaries::run_server(&["--config", &path("node.toml"), "--check-config"]).await;
        assert_eq!(code, Some(2), "{said}");
        assert!(said.contains("peer_tls_cert") && words.iter().all(|word| said.contains(word)), "{name}: {said}");
    }
    // The CLI reports the same problem if its own certificate has it, before it connects.
    let arguments = ["--cacert", &path("root.crt"), "--cert", &path("old.crt"), "--cert-key", &path("old.key")];
    let failure = Cli::plain("https://127.0.0.1:1").fails(2, &[&arguments[..], &["kv", "get", "k"]].concat()).await;
    let message = failure["message"].as_str().unwrap_or_default();
    assert!(message.contains("version 3 is needed"), "{failure}");
}
