//! TLS and logins, through etcd's API. Each user's password is its name.

use std::path::Path;

use anyhow::{Context, Result};
use etcd_client::{Certificate, Client, ConnectOptions, Permission, TlsOptions};
use ringfence_bench::workload::PREFIX;

/// The clients' user and role. It isn't an admin, so servers must check its rights.
const USER: &str = "bench";

/// Returns options that trust this CA.
pub fn tls(ca: &Path) -> Result<ConnectOptions> {
    let pem = std::fs::read(ca).with_context(|| format!("read {}", ca.display()))?;
    Ok(ConnectOptions::new().with_tls(TlsOptions::new().ca_certificate(Certificate::from_pem(pem))))
}

/// Adds the clients' login to the options.
pub fn logged_in(options: ConnectOptions) -> ConnectOptions {
    options.with_user(USER, USER)
}

/// Adds the users to a new cluster, and switches logins on.
pub async fn enable(endpoint: &str, options: Option<ConnectOptions>) -> Result<()> {
    let mut client = Client::connect([endpoint], options).await?;
    for name in ["root", USER] {
        client.role_add(name).await?;
        client.user_add(name, name, None).await?;
        client.user_grant_role(name, name).await?;
    }
    client.role_grant_permission(USER, Permission::read_write(PREFIX).with_prefix()).await?;
    client.auth_enable().await?;
    Ok(())
}
