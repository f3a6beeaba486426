//! gRPC's reflection service, in versions v1 and v1alpha. It lets tools list and call the services
//! without any .proto file.

use std::sync::{Arc, OnceLock};

use tonic::service::Routes;
use tonic_reflection::{
    pb::{v1::server_reflection_server as present, v1alpha::server_reflection_server as former},
    server::Builder,
};
use tower::{Service, service_fn};

/// The services that reflection lists. The descriptors also contain services that this port doesn't
/// serve.
pub const SERVICES: [&str; 12] = [
    "ringfence.v1.Access",
    "ringfence.v1.Quota",
    "ringfence.v1.Kv",
    "ringfence.v1.Session",
    "ringfence.v1.Lock",
    "ringfence.v1.LockHistory",
    "ringfence.v1.KeyHistory",
    "ringfence.v1.Election",
    "ringfence.v1.Watch",
    "ringfence.v1.Pipeline",
    "ringfence.v1.Cluster",
    "grpc.health.v1.Health",
];

/// The two versions of reflection itself.
pub const REFLECTION_SERVICES: [&str; 2] = [present::SERVICE_NAME, former::SERVICE_NAME];

/// Adds the reflection service. It is built on first use, because the decoded descriptors take a
/// MiB, and few servers ever get a reflection request.
pub fn add(routes: Routes) -> Routes {
    let made = Arc::new(OnceLock::new());
    let late = service_fn(move |request| made.get_or_init(reflection).clone().call(request));
    let add = |router: axum::Router, name| router.route_service(&format!("/{name}/{{*method}}"), late.clone());
    REFLECTION_SERVICES.into_iter().fold(routes.into_axum_router(), add).into()
}

/// Builds both versions of the service. If the compiled-in descriptors can't be decoded, reflection
/// is disabled, and the other services keep working.
fn reflection() -> Routes {
    let present = builder().build_v1();
    let former = builder().build_v1alpha();
    match (present, former) {
        (Ok(present), Ok(former)) => Routes::new(present).add_service(former),
        (Err(error), _) | (_, Err(error)) => {
            tracing::error!(%error, "reflection is not served: the descriptors can't be read");
            Routes::default()
        }
    }
}

fn builder() -> Builder<'static> {
    let builder = Builder::configure()
        .register_encoded_file_descriptor_set(ringfence_proto::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET);
    SERVICES.iter().fold(builder, |builder, name| builder.with_service_name(*name))
}
