//! `ringfence.v1.Session`.

use std::pin::Pin;

use futures::{Stream, StreamExt, stream::FuturesUnordered};
use ringfence_core::{Claim, limits::RENEWALS_MAX, query::Sessions};
use ringfence_listen::limits::MESSAGE_BYTES_MAX;
use ringfence_metrics::{GRPC, Outcome};
use ringfence_proto::v1::{self, session_server};
use ringfence_service::{Patience, Service, ServiceError, Until, streams::RenewalStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use crate::{
    convert::{self, header, response_header, session_info},
    convert_request::{freshness, mode, page, session_id, statement, underway},
    errors::{Reply, limit_exceeded, refused_subject, requests_ended, status, stopping},
    frontend::Frontend,
};

/// Maximum number of sessions in one response. Also the maximum number of keys listed for one
/// session.
const PAGE_MAX: usize = 1000;
/// Maximum number of ids in one message of a renewal stream.
const IDS_PER_MESSAGE_MAX: usize = if RENEWALS_MAX < 1000 { RENEWALS_MAX } else { 1000 };
/// Maximum number of unanswered messages on a renewal stream. Further messages stay unread. Each
/// message waits for the renewal batching window, so a client can send at most this many messages
/// per window.
const RENEWALS_WAITING_MAX: usize = 256;
/// Number of responses buffered for a client that doesn't read. When the buffer is full, the stream
/// stops reading requests.
const RENEW_BUFFER: usize = 16;

type Renewal = Result<v1::SessionRenewResponse, Status>;

#[ringfence_async_impl::async_impl]
impl session_server::Session for Frontend {
    async fn open(&self, request: Request<v1::SessionOpenRequest>) -> Reply<v1::SessionOpenResponse> {
        let underway = underway(&request);
        let service = self.naming(&request, |it| it.owner.is_empty());
        let v1::SessionOpenRequest { ttl_ms, owner, claim } = request.into_inner();
        let (id, claim) = match claim.map(first_claim).transpose()? {
            None => (service.open_session(ttl_ms, owner, underway).await.map_err(status)?, None),
            Some(claim) => {
                let queued = service.claim_with_ttl(claim, ttl_ms, owner, Until::Queued).await.map_err(status)?;
                (queued.session, Some(convert::claim(queued)))
            }
        };
        let header = header(&self.service, claim.as_ref().map_or(0, |claim| claim.token));
        Ok(Response::new(v1::SessionOpenResponse { header, session_id: id.0, ttl_ms, claim }))
    }

    type RenewStream = Pin<Box<dyn Stream<Item = Renewal> + Send>>;

    async fn renew(&self, request: Request<Streaming<v1::SessionRenewRequest>>) -> Reply<Self::RenewStream> {
        let (sender, receiver) = mpsc::channel(RENEW_BUFFER);
        let (service, asked) = (self.service.clone(), request.into_inner());
        let patience = Patience::current();
        tokio::spawn(async move {
            let ended = tokio::select! {
                biased;
                () = sender.closed() => return,
                () = service.stopping() => Some(stopping()),
                ended = patience.scope(renewals(&service, asked, &sender)) => ended,
            };
            if let Some(status) = ended {
                let _ = sender.try_send(Err(status));
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }

    async fn renew_once(&self, request: Request<v1::SessionRenewRequest>) -> Reply<v1::SessionRenewResponse> {
        renew(&self.service.renewing_promptly(), request.into_inner()).await.map(Response::new)
    }

    async fn close(&self, request: Request<v1::SessionCloseRequest>) -> Reply<v1::SessionCloseResponse> {
        let id = session_id(request.get_ref().session_id)?;
        let statement = statement(&request, request.get_ref().outcome);
        let deleted = self.service.close_session(id, statement).await.map_err(subject_status)?;
        Ok(Response::new(v1::SessionCloseResponse { header: header(&self.service, 0), deleted }))
    }

    async fn describe(&self, request: Request<v1::SessionDescribeRequest>) -> Reply<v1::SessionDescribeResponse> {
        let request = request.into_inner();
        let freshness = freshness(request.consistency, request.min_revision)?;
        let id = session_id(request.session_id)?;
        let (view, header) = self.service.session(id, freshness).await.map_err(subject_status)?;
        let session = session_info(&view);
        let mut keys = view.keys;
        keys.truncate(PAGE_MAX);
        Ok(Response::new(v1::SessionDescribeResponse {
            header: Some(response_header(header)),
            session: Some(session),
            keys,
        }))
    }

    async fn list(&self, request: Request<v1::SessionListRequest>) -> Reply<v1::SessionListResponse> {
        let request = request.into_inner();
        let freshness = freshness(request.consistency, request.min_revision)?;
        let limit = page(request.limit, PAGE_MAX)?;
        // Fetch one extra entry to find out whether another page follows.
        let query = Sessions { after: request.after, limit: limit + 1 };
        let (mut sessions, header) = self.service.read(&query, freshness).await.map_err(status)?;
        let more = sessions.len() > limit;
        sessions.truncate(limit);
        Ok(Response::new(v1::SessionListResponse {
            header: Some(response_header(header)),
            sessions: sessions.iter().map(session_info).collect(),
            more,
        }))
    }
}

/// Converts the claim that a client asks for together with its new session.
fn first_claim(claim: v1::SessionClaim) -> Result<Claim, Status> {
    let (session, mode) = (session_id(claim.session_id)?, mode(claim.mode, claim.permits)?);
    let v1::SessionClaim { name, value, only_if_free, .. } = claim;
    Ok(Claim { name, session, suffix: bytes::Bytes::new(), mode, value, attempt: 1, call: 0, only_if_free })
}

/// Converts an error of a call about the session itself, so that an unknown session is NOT_FOUND.
fn subject_status(error: ServiceError) -> Status {
    match error {
        ServiceError::Refused(refusal) => refused_subject(refusal),
        error => status(error),
    }
}

/// Answers each renewal message as soon as its renewals are done. Returns `None` once the client
/// has closed its side.
async fn renewals(
    service: &Service,
    mut asked: Streaming<v1::SessionRenewRequest>,
    sender: &mpsc::Sender<Renewal>,
) -> Option<Status> {
    let stream = RenewalStream::new(service.clone());
    let mut waiting = FuturesUnordered::new();
    let mut open = true;
    while open || !waiting.is_empty() {
        tokio::select! {
            biased;
            answer = waiting.next(), if !waiting.is_empty() => match answer {
                Some(Ok(answer)) => sender.send(Ok(answer)).await.ok()?,
                Some(Err(status)) => return Some(status),
                None => {}
            },
            message = asked.next(), if open && waiting.len() < RENEWALS_WAITING_MAX => match message {
                Some(Ok(request)) => {
                    let message = stream.arrived(request.session_ids.len());
                    waiting.push(async move {
                        let answer = renew(message.service(), request).await;
                        service.meter().count(&GRPC, "Session/Renew", Outcome::of_result(&answer));
                        answer
                    });
                }
                // If the connection is gone, this status is simply dropped.
                Some(Err(status)) => return Some(requests_ended(status, MESSAGE_BYTES_MAX)),
                None => open = false,
            },
        }
    }
    None
}

async fn renew(service: &Service, message: v1::SessionRenewRequest) -> Renewal {
    let v1::SessionRenewRequest { session_ids, request } = message;
    if session_ids.len() > IDS_PER_MESSAGE_MAX {
        return Err(limit_exceeded("sessions of a renewal", IDS_PER_MESSAGE_MAX, session_ids.len()));
    }
    let ids = session_ids.iter().map(|&id| session_id(id)).collect::<Result<Vec<_>, _>>()?;
    let (renewed, claims, header) = service.renew_with_claims(ids).await.map_err(status)?;
    let renewals = session_ids.into_iter().zip(renewed).zip(claims).map(|((session_id, ttl_ms), claims)| {
        let tokens = |are_owners| claims.iter().flatten().filter(move |it| it.1 == are_owners).map(|it| it.0).collect();
        let report = if claims.is_some() { v1::ClaimsReport::Complete } else { v1::ClaimsReport::Omitted };
        v1::SessionRenewal {
            session_id,
            alive: ttl_ms.is_some(),
            ttl_ms: ttl_ms.unwrap_or(0),
            claims: report.into(),
            held_tokens: tokens(true),
            waiting_tokens: tokens(false),
        }
    });
    Ok(v1::SessionRenewResponse { header: Some(response_header(header)), request, renewals: renewals.collect() })
}
