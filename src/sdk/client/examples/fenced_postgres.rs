//! A fenced transaction: PostgreSQL refuses the update if a later holder of the lock has written.
//!
//! `cargo run -p ringfence-client --example fenced_postgres -- "host=/run/postgresql dbname=shop"`

mod shared;

use std::error::Error;

use ringfence_client::{Client, fence::Database};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let settings = std::env::args().nth(1).ok_or("pass PostgreSQL's connection string")?;
    let (mut database, connection) = tokio_postgres::connect(&settings, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);

    let client = Client::connect(shared::endpoints()).await?;
    let guard = client.lock("orders").acquire().await?;

    // On an error, dropping the transaction rolls it back.
    let transaction = database.transaction().await?;
    guard.fence_with(|sql| transaction.batch_execute(sql), Database::Postgres).await?;
    transaction.execute("UPDATE orders SET state = 'shipped' WHERE id = 7", &[]).await?;
    transaction.commit().await?;

    guard.release().await?;
    Ok(())
}
