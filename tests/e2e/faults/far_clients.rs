//! A client with default settings works over a narrow link, with TLS.

use std::time::Duration;

use ringfence_client::{Client, Error, GetOptions, SessionOptions, WatchItem, WatchOptions};
use ringfence_cluster::{Cluster, certs};
use ringfence_harness::{TestCluster, wait::within};
use tokio::{
    io::{self, AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        TcpListener, TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    time::{Instant, sleep_until},
};

/// At this rate a value takes 17 s: more than a lease, and than each of the client's timeouts.
const BYTES_PER_SECOND: u32 = 30_000;
const VALUE_BYTES: usize = 510_000;

async fn trickle(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
    let mut packet = [0; 1400];
    while let count @ 1.. = from.read(&mut packet).await? {
        let next = Instant::now() + Duration::from_secs(count as u64) / BYTES_PER_SECOND;
        to.write_all(&packet[..count]).await?;
        sleep_until(next).await;
    }
    to.shutdown().await
}

/// Starts a member that advertises a narrow proxy's address, and returns that address too.
async fn behind_a_narrow_link() -> (TestCluster, String) {
    let cluster = TestCluster::prepare(Cluster::builder().nodes(1).tls());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, mut settings) = (listener.local_addr().unwrap().to_string(), cluster.node(1).settings().clone());
    (settings.client_address, settings.members[0].client_address) = (address.clone(), address.clone());
    settings.save(cluster.node(1).config()).unwrap();
    cluster.node(1).spawn().unwrap();
    cluster.wait_ready().await.unwrap();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let Ok(mut member) = TcpStream::connect(&settings.client_listen).await else { return };
            tokio::spawn(async move {
                let ((requests, to_client), (answers, to_member)) = (client.split(), member.split());
                tokio::try_join!(trickle(requests, to_member), trickle(answers, to_client))
            });
        }
    });
    (cluster, address)
}

#[tokio::test]
async fn slow_transfers_finish_and_cost_no_lease_unless_a_deadline_is_set() {
    let (cluster, address) = behind_a_narrow_link().await;
    let value = "x".repeat(VALUE_BYTES);
    cluster.raw(1).put("large", &value).await.unwrap();
    // Each transfer has its own client, so that none profits from another's progress.
    let client = || Client::builder([&address]).tls(certs::client_options(&cluster.certs())).build().unwrap();
    let put = async { client().kv().put("once", &value).await.unwrap() };
    let session_put = async {
        let session = client().open_session(SessionOptions::new()).await.unwrap();
        session.kv().put("numbered", &value).await.unwrap();
        assert!(session.is_valid());
    };
    let list = async {
        let session = client().open_session(SessionOptions::new()).await.unwrap();
        assert!(session.kv().get_with(GetOptions::prefix("large")).await.unwrap().kvs[0].value == value);
        assert!(session.is_valid());
    };
    let backlog = async {
        let mut watcher = client().watch(WatchOptions::key("large").from_revision(1)).await.unwrap();
        assert!(matches!(watcher.next().await.unwrap().unwrap(), WatchItem::Events(_)));
    };
    let hurried = async {
        let error = client().with_deadline(Duration::from_secs(3)).kv().get("large").await.err();
        assert!(matches!(error, Some(Error::Timeout { .. } | Error::Unavailable { .. })), "{error:?}");
    };
    within("the transfers", Box::pin(async { tokio::join!(put, session_put, list, backlog, hurried) })).await;
}
