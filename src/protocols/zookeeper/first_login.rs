//! A SASL login that comes before its session.
//!
//! The protocol answers the handshake first, and logs in afterwards. If the caller may not open a
//! session without that login, the member only promises one, and opens it for the user that logs
//! in. So a stranger takes no room in the state.

use std::net::SocketAddr;

use bytes::{Buf as _, BytesMut};
use ringfence_zookeeper_wire::{Reply, Request, Response, peek_frame};

use crate::{frontend::Frontend, login::Login, socket::Socket};

/// DIGEST-MD5 limits a response to 4096 bytes.
const REQUEST_BYTES_MAX: usize = 4200;

/// Why the connection has no login.
pub enum NoLogin {
    /// The client has left, or sent another request first.
    NotTried,
    /// The log has the reason, and the output has the reply.
    Failed,
}

/// Takes the client through a SASL login. Returns the last reply, which the client must get only
/// once it has its session.
pub async fn run(
    frontend: &Frontend,
    socket: &mut Socket,
    address: SocketAddr,
    login: &mut Login,
) -> Result<BytesMut, NoLogin> {
    loop {
        let Some((xid, Request::Sasl { token })) = next_request(socket).await else { return Err(NoLogin::NotTried) };
        let token = login.sasl(&token, &frontend.settings.logins, frontend.replica.level()).map_err(|failure| {
            frontend.log.failed_login(address, failure);
            Reply::encode_sasl_failure(xid, 0, &mut socket.output);
            NoLogin::Failed
        })?;
        let mut reply = BytesMut::new();
        Reply { xid, zxid: 0, result: Ok(Response::Token(token)) }.encode(&mut reply);
        if login.sasl_user.is_some() {
            return Ok(reply);
        }
        socket.output.extend(reply);
    }
}

/// Sends the output, and reads one request.
async fn next_request(socket: &mut Socket) -> Option<(i32, Request)> {
    std::future::poll_fn(|context| socket.poll_send(context)).await.ok()?;
    loop {
        if let Some(body) = peek_frame(&socket.input, REQUEST_BYTES_MAX).ok()? {
            let ((xid, request), bytes) = (Request::decode(body).ok()?, body.len());
            socket.input.advance(4 + bytes);
            return Some((xid, request.ok()?));
        }
        socket.receive().await.ok()?;
    }
}
