//! Describes the sender of a gRPC call for people.

use std::net::IpAddr;

/// Returns the caller's program and address, as in `grpcurl/1.9.1 at 10.0.0.7`. A simulated call
/// has neither.
pub fn describe_caller<T>(request: &tonic::Request<T>, address: Option<IpAddr>) -> Option<String> {
    let address = address?;
    let agent = request.metadata().get("user-agent").and_then(|agent| agent.to_str().ok()).unwrap_or_default();
    // gRPC's libraries append their own names to the program's. The cut leaves room for the rest of
    // a session's description.
    let program = agent.split(" grpc-").next().unwrap_or_default();
    Some(format!("{program:.100} at {address}").trim_start().to_owned())
}
