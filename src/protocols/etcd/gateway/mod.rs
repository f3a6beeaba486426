//! etcd's JSON gateway, over HTTP/1.1.
//!
//! Each request becomes the corresponding gRPC call, and is handled like any other gRPC call.
//! Messages are translated using their protobuf descriptors, so no field is ever forgotten. The
//! gateway also serves etcd's version, health and metrics endpoints.

pub(crate) mod codec;
mod monitoring;
pub(crate) mod paths;
mod schema;
mod shape;
mod state;

use axum::{
    Extension, Router,
    body::{Body, BodyDataStream},
    extract::{Request, State},
    http::{
        HeaderMap, HeaderValue, StatusCode,
        header::{CONTENT_LENGTH, CONTENT_TYPE, WWW_AUTHENTICATE},
        uri::PathAndQuery,
    },
    response::{IntoResponse, Response},
    routing::{any, get, post},
};
use bytes::{Bytes, BytesMut};
use futures::{StreamExt, stream};
use prost_reflect::{DynamicMessage, MessageDescriptor, MethodDescriptor};
use ringfence_listen::{
    body::{self, Unread},
    limits::{BODY_TIMEOUT, MESSAGE_BYTES_MAX},
    messages::Messages,
};
use ringfence_service::{reader::AnswerPermit, watch::Outbox};
use serde::de::IgnoredAny;
use serde_json::json;
use tonic::{Code, Status, Streaming, client::Grpc, metadata::MetadataMap, service::Routes};

pub(crate) use self::schema::{SCHEMA, descriptors};
use self::{
    codec::{Codec, from_json, to_json},
    state::Gateway,
};
use crate::{Frontend, large_message::offload_if_large, transport};

/// Maximum bytes of a JSON request. Base64 makes the JSON a third larger than the protobuf message.
const REQUEST_BYTES_MAX: usize = 2 * MESSAGE_BYTES_MAX;
/// Maximum bytes of one request in a stream. Such requests are small.
const STREAMED_REQUEST_BYTES_MAX: usize = 64 << 10;
/// An HTTP header with this prefix becomes gRPC metadata. The metadata key is the header's name
/// without the prefix.
const METADATA: &str = "grpc-metadata-";

/// Returns all HTTP routes of etcd's API.
pub fn routes(frontend: &Frontend) -> Router {
    let gateway = Gateway { frontend: frontend.clone(), calls: transport::add(Routes::default(), frontend).prepare() };
    Router::new()
        .route("/v3/{*path}", post(answer))
        .route("/v2/{*path}", any(version_2))
        .route("/v3beta/{*path}", post(answer))
        .route("/v3alpha/{*path}", any(old_version))
        .route("/version", get(monitoring::version))
        .route("/health", get(monitoring::health))
        .route("/metrics", get(monitoring::metrics))
        .merge(monitoring::probes())
        .with_state(gateway)
}

async fn answer(State(gateway): State<Gateway>, request: Request) -> Response {
    let path = without_version(request.uri().path());
    match paths::method(descriptors(), path) {
        Some(method) => call(gateway, &method, request).await.unwrap_or_else(|status| refusal(&status)),
        None => refusal(&Status::not_found("Not Found")),
    }
}

fn without_version(path: &str) -> &str {
    path.trim_start_matches('/').split_once('/').map_or("", |(_, call)| call)
}

/// Refuses a v2 request. The v2 calls differ from those of v3, so the error can't name an exact
/// replacement.
async fn version_2() -> Response {
    refusal(&Status::not_found("version 2 of etcd's API isn't served; use version 3, such as /v3/kv/range"))
}

/// Refuses the `/v3alpha` paths of etcd 3.3, which later versions dropped.
async fn old_version(request: Request) -> Response {
    let path = request.uri().path();
    let call = without_version(path);
    refusal(&Status::not_found(format!("{path} belongs to an old version of the API; use /v3/{call}")))
}

async fn call(gateway: Gateway, method: &MethodDescriptor, request: Request) -> Result<Response, Status> {
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let path = PathAndQuery::try_from(path).map_err(|error| Status::internal(error.to_string()))?;
    let (head, body) = request.into_parts();
    let metadata = metadata(&head.headers);
    let mut calls = Grpc::new(gateway.calls).max_decoding_message_size(usize::MAX);
    let codec = Codec { answer: method.output() };
    if method.is_client_streaming() {
        let mut input = JsonRequests { body: body.into_data_stream(), read: BytesMut::new(), message: method.input() };
        // Without a limit, a client that stalls in its request would keep the connection for ever.
        let first = tokio::time::timeout(BODY_TIMEOUT, input.next()).await.map_err(|_| unread(Unread::TooSlow))?;
        let first = first.unwrap_or_else(|| Ok(DynamicMessage::new(method.input())))?;
        // Unreadable input ends the stream of requests.
        let rest = stream::unfold(input, |mut input| async { Some((input.next().await?.ok()?, input)) });
        let requests = tonic::Request::from_parts(metadata, head.extensions, stream::iter([first]).chain(rest));
        return Ok(lines(calls.streaming(requests, path, codec).await?, method.output()));
    }
    let body = body::read(body, REQUEST_BYTES_MAX).await.map_err(unread)?;
    let message = from_json(method.input(), if body.trim_ascii().is_empty() { b"{}" } else { &body })?;
    drop(body);
    let request = tonic::Request::from_parts(metadata, head.extensions, message);
    if method.is_server_streaming() {
        return Ok(lines(calls.server_streaming(request, path, codec).await?, method.output()));
    }
    let (_, answer, extensions) = calls.unary(request, path, codec).await?.into_parts();
    // A large answer counts against the memory budget until the client has received it.
    let held = extensions.get::<AnswerPermit>().cloned();
    let text = offload_if_large(held.is_some(), move || to_json(&answer))?;
    let head = [(CONTENT_TYPE, "application/json".to_owned()), (CONTENT_LENGTH, text.len().to_string())];
    Ok((head, held.map(Extension), text).into_response())
}

fn unread(why: Unread) -> Status {
    match why {
        Unread::TooLarge | Unread::Broken(_) => crate::errors::TOO_LARGE.into(),
        Unread::Overloaded => crate::errors::TOO_MANY_REQUESTS.into(),
        Unread::TooSlow => Status::deadline_exceeded(format!(
            "the request didn't arrive within {} s; nothing was done",
            BODY_TIMEOUT.as_secs()
        )),
    }
}

/// Extracts gRPC metadata from the HTTP headers: `authorization`, and the headers with the
/// `METADATA` prefix.
fn metadata(headers: &HeaderMap) -> MetadataMap {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        let name = name.as_str();
        let named = if name == "authorization" { Some(name) } else { name.strip_prefix(METADATA) };
        if let Some(Ok(name)) = named.map(str::parse::<axum::http::HeaderName>) {
            metadata.append(name, value.clone());
        }
    }
    MetadataMap::from_headers(metadata)
}

/// Streams responses as JSON, one per line. If an error occurs, it is sent as the last line.
fn lines(response: tonic::Response<Streaming<DynamicMessage>>, kind: MessageDescriptor) -> Response {
    let (_, answers, mut extensions) = response.into_parts();
    let answers = match Messages::take(&mut extensions) {
        Some(messages) => messages.one_by_one().map(move |bytes| codec::decode(kind.clone(), bytes?)).boxed(),
        None => answers.boxed(),
    };
    let line = |answer: Result<DynamicMessage, Status>| {
        let line = match answer.and_then(|message| to_json(&message)) {
            Ok(message) => [&b"{\"result\":"[..], &message, b"}\n"].concat(),
            Err(status) => format!("{}\n", json!({ "error": error(&status) })).into_bytes(),
        };
        Ok::<_, std::convert::Infallible>(Bytes::from(line))
    };
    let outbox = extensions.remove::<Outbox>().map(Extension);
    ([(CONTENT_TYPE, "application/json")], outbox, Body::from_stream(answers.map(line))).into_response()
}

fn error(status: &Status) -> serde_json::Value {
    json!({ "error": status.message(), "code": i32::from(status.code()), "message": status.message() })
}

fn refusal(status: &Status) -> Response {
    let code = match status.code() {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::Cancelled | Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    };
    let mut response = (code, [(CONTENT_TYPE, "application/json")], error(status).to_string()).into_response();
    if code == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

/// Parses consecutive JSON requests from a body that may arrive in pieces.
struct JsonRequests {
    body: BodyDataStream,
    read: BytesMut,
    message: MessageDescriptor,
}

impl JsonRequests {
    /// Returns the next request as soon as it is complete.
    async fn next(&mut self) -> Option<Result<DynamicMessage, Status>> {
        loop {
            let mut values = serde_json::Deserializer::from_slice(&self.read).into_iter::<IgnoredAny>();
            match values.next() {
                Some(Ok(IgnoredAny)) => {
                    let length = values.byte_offset();
                    return Some(from_json(self.message.clone(), &self.read.split_to(length)));
                }
                Some(Err(error)) if !error.is_eof() => return Some(Err(codec::invalid(&error))),
                _ if self.read.len() > STREAMED_REQUEST_BYTES_MAX => return Some(Err(crate::errors::TOO_LARGE.into())),
                _ => {}
            }
            // The input is incomplete: a request needs more bytes.
            match self.body.next().await {
                Some(Ok(data)) => self.read.extend_from_slice(&data),
                Some(Err(_)) | None => return None,
            }
        }
    }
}
