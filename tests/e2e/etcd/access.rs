//! Users and roles. The tests set them up through etcd's API, as `etcdctl` does, and authenticate
//! with tokens, as etcd's clients do.

use ringfence_etcd::proto::{
    authpb::{Permission, permission::Type},
    etcdserverpb::{auth_client::AuthClient, kv_client::KvClient, watch_client::WatchClient, *},
};
use ringfence_harness::TestCluster;
use tonic::{Code, Request, transport::Channel};

use super::calls::refused;
use crate::common::with_header;

fn by<T>(token: &str, request: T) -> Request<T> {
    with_header("token", token, request)
}

async fn add_user(auth: &mut AuthClient<Channel>, name: &str, role: &str) {
    let user = AuthUserAddRequest { name: name.to_owned(), password: format!("{name}-password"), ..Default::default() };
    auth.user_add(user).await.unwrap();
    auth.user_grant_role(AuthUserGrantRoleRequest { user: name.to_owned(), role: role.to_owned() }).await.unwrap();
}

async fn login(auth: &mut AuthClient<Channel>, name: &str) -> String {
    let request = AuthenticateRequest { name: name.to_owned(), password: format!("{name}-password") };
    auth.authenticate(request).await.unwrap().into_inner().token
}

#[tokio::test]
async fn access_rules_are_enforced_as_in_etcd() {
    let cluster = TestCluster::start(1).await;
    let endpoint = cluster.endpoints().remove(0);
    let mut auth = AuthClient::connect(endpoint.clone()).await.unwrap();
    let mut kv = KvClient::connect(endpoint).await.unwrap();
    let enable = AuthEnableRequest {};
    assert_eq!(refused(auth.auth_enable(enable).await).1, "root user does not exist");
    auth.role_add(AuthRoleAddRequest { name: "app".to_owned() }).await.unwrap();
    for (key, range_end) in [("shared", ""), ("app/", "app0")] {
        let perm = Permission { perm_type: Type::Readwrite.into(), key: key.into(), range_end: range_end.into() };
        let grant = AuthRoleGrantPermissionRequest { name: "app".to_owned(), perm: Some(perm) };
        auth.role_grant_permission(grant).await.unwrap();
    }
    add_user(&mut auth, "alice", "app").await;
    add_user(&mut auth, "root", "root").await;
    let (asked, requests) = tokio::sync::mpsc::unbounded_channel();
    let create = WatchCreateRequest { key: "app/a".into(), ..Default::default() };
    asked.send(WatchRequest { request_union: Some(watch_request::RequestUnion::CreateRequest(create)) }).unwrap();
    let requests = tokio_stream::wrappers::UnboundedReceiverStream::new(requests);
    let mut watched = WatchClient::connect(cluster.endpoints().remove(0)).await.unwrap();
    let mut watched = watched.watch(requests).await.unwrap().into_inner();
    assert!(watched.message().await.unwrap().unwrap().created);
    // Enabling authentication needs no token. Later calls need one.
    auth.auth_enable(enable).await.unwrap();

    let put = |key: &str| PutRequest { key: key.to_owned().into(), ..Default::default() };
    let ended = watched.message().await.unwrap_err();
    assert_eq!(ended.code(), Code::Unavailable, "for this clients open their watches again, with a token");
    // Clients that connected before authentication was enabled learn from this error that they must
    // log in.
    assert_eq!(refused(kv.put(put("app/a")).await), (Code::InvalidArgument, "user name is empty".to_owned()));
    let (alice, root) = (login(&mut auth, "alice").await, login(&mut auth, "root").await);
    kv.put(by(&alice, put("app/a"))).await.unwrap();
    let denied = (Code::PermissionDenied, "permission denied".to_owned());
    assert_eq!(refused(kv.put(by(&alice, put("other"))).await), denied);
    kv.put(by(&root, put("other"))).await.unwrap();

    let user = |name: &str| AuthUserGetRequest { name: name.to_owned() };
    let role = |role: &str| AuthRoleGetRequest { role: role.to_owned() };
    assert_eq!(auth.user_get(by(&alice, user("alice"))).await.unwrap().into_inner().roles, ["app"], "of herself");
    assert_eq!(refused(auth.user_get(by(&alice, user("root"))).await), denied);
    let own = auth.role_get(by(&alice, role("app"))).await.unwrap().into_inner();
    assert_eq!(own.perm.iter().map(|perm| &perm.key[..]).collect::<Vec<_>>(), [&b"app/"[..], b"shared"], "in order");
    assert_eq!(refused(auth.role_get(by(&alice, role("root"))).await), denied);

    let spared = (Code::InvalidArgument, "invalid auth management".to_owned());
    let delete = AuthUserDeleteRequest { name: "root".to_owned() };
    assert_eq!(refused(auth.user_delete(by(&root, delete)).await), spared);
    assert_eq!(refused(auth.auth_disable(by(&alice, AuthDisableRequest {})).await), denied);
    auth.auth_disable(by(&root, AuthDisableRequest {})).await.unwrap();
    kv.put(put("app/a")).await.unwrap();
}
