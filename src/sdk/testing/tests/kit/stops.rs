use std::time::Duration;

use ringfence_client::{LockGuard, Loss};
use ringfence_testing::TestServer;

/// The code under test: it works until its lock is lost.
async fn send_invoices(lock: &LockGuard) -> Loss {
    loop {
        tokio::select! {
            biased;
            loss = lock.lost() => return loss,
            () = tokio::time::sleep(Duration::from_millis(10)) => { /* Send one invoice. */ }
        }
    }
}

#[tokio::test]
async fn invoices_stop_when_the_lock_is_lost() {
    let server = TestServer::start().await;
    let lock = server.client().lock("invoices").acquire().await.unwrap();
    let (loss, ()) = tokio::join!(send_invoices(&lock), server.lose("invoices"));
    assert_eq!(loss, Loss::Revoked);
}
