//! Describes the sender of a gRPC call for people.

/// Returns the caller's program and address, as in `grpcurl/1.9.1 at 10.0.0.7`.
#[cfg(not(madsim))]
pub fn describe_caller<T>(request: &tonic::Request<T>) -> Option<String> {
    let address = request.extensions().get::<axum::extract::ConnectInfo<std::net::SocketAddr>>()?.ip().to_canonical();
    let agent = request.metadata().get("user-agent").and_then(|agent| agent.to_str().ok()).unwrap_or_default();
    // gRPC's libraries append their own names to the program's. The cut leaves room for the rest of
    // a session's description.
    let program = agent.split(" grpc-").next().unwrap_or_default();
    Some(format!("{program:.100} at {address}").trim_start().to_owned())
}

/// A simulated call has neither a program nor an address.
#[cfg(madsim)]
pub fn describe_caller<T>(_request: &tonic::Request<T>) -> Option<String> {
    None
}
