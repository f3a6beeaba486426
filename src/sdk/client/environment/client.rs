//! Makes a client from the environment alone.

use super::{numbering::numbered_writes, password::Login, settings::Settings};
use crate::{
    call::Result,
    session::{Client, ClientBuilder},
};

impl Client {
    /// Makes a client that finds the cluster as the command line does: see [`Settings`], [`Login`]
    /// and [`numbered_writes`] for the variables. The client doesn't connect until its first call.
    ///
    /// ```no_run
    /// # use ringfence_client::*;
    /// # async fn example() -> Result<()> {
    /// let client = Client::from_environment()?;
    /// client.kv().put("greeting", "hello").await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`crate::Error::InvalidArgument`], which names the variable or file that can't be used.
    pub fn from_environment() -> Result<Self> {
        ClientBuilder::from_environment()?.build()
    }
}

impl ClientBuilder {
    /// Like [`Client::from_environment`], for a client with further options.
    ///
    /// # Errors
    /// [`crate::Error::InvalidArgument`], which names the variable or file that can't be used.
    pub fn from_environment() -> Result<Self> {
        let (settings, login) = Login::default().or_environment(Settings::default())?;
        Ok(login.builder(&settings)?.numbered_writes(numbered_writes()?))
    }
}
