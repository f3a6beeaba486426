//! Finds the cluster for all examples.

/// Returns the comma-separated endpoints in `RINGFENCE_ENDPOINTS`. If that variable isn't set,
/// returns the local cluster's endpoints.
pub fn endpoints() -> Vec<String> {
    match std::env::var("RINGFENCE_ENDPOINTS") {
        Ok(list) => list.split(',').map(str::to_owned).collect(),
        Err(_) => ringfence_client::LOCAL_ENDPOINTS.map(str::to_owned).to_vec(),
    }
}
