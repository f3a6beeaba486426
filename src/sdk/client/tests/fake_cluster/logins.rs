//! A refused login is an outage, and makes the client read its token again.

use std::{fs, future::ready};

use ringfence_client::{Credentials, WatchOptions};
use ringfence_client_fake::{Fault, builder, cluster, connected, faults, status};
use tonic::Code;

use crate::patience::within;

fn refusal() -> Fault {
    Fault::Refuse(status(Code::Unauthenticated, "UNIDENTIFIED"))
}

#[tokio::test]
async fn a_refused_call_is_repeated_only_with_a_renewed_token() {
    let (fake, nodes) = cluster();
    let (nodes, file) = (&nodes[..1], tempfile::NamedTempFile::new().unwrap());
    // A machine's token keeps the client at its endpoint, where the faults wait.
    let renew = |call| {
        fs::write(&file, format!("rfm.{call}")).unwrap();
        faults(nodes, call, [refusal()]);
    };
    fs::write(&file, "rfm.first").unwrap();
    let client = builder(nodes).credentials(Credentials::token_file(file.path())).build().unwrap();
    faults(nodes, "put", [refusal()]);
    assert_eq!(client.kv().put("k", "v").await.unwrap_err().kind(), "UNIDENTIFIED");

    renew("put");
    client.kv().put("k", "v").await.unwrap();
    assert_eq!(fake.get(b"k").unwrap().version, 1);
    renew("acquire");
    drop(client.lock("l").acquire().await.unwrap());
    renew("watch");
    client.watch(WatchOptions::key("k")).await.unwrap();
    renew("observe");
    client.election("e").observe().next().await.unwrap().unwrap();
}

#[tokio::test]
async fn a_refused_login_ends_only_the_term() {
    let (_fake, nodes, client) = connected().await;
    faults(&nodes, "put", [refusal()]);
    let refused = client.kv().put("k", "v").await.unwrap_err();
    let mut errors = vec!["the second term".into(), refused.into()];
    let campaign = client.election("e").candidate().while_leading(|_| ready(Err(errors.pop().unwrap())));
    let error = within(campaign).await.unwrap_err();
    assert!(errors.is_empty(), "{error}");
}
