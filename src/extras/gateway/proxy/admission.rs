//! Runs a request through its route's checks, and then answers it from the cache or the upstream.

use std::{net::IpAddr, sync::Arc, time::SystemTime};

use http::{Request, Response, header};
use hyper::body::Incoming;

use super::{
    Gateway,
    cache::{self, Lookup},
    consumers, cors,
    exchange::Exchange,
    forward::Call,
    headers::{self, Caller},
    refusal::{self, Refusal},
    routing::Active,
    tokens,
    upload::ClientBody,
};
use crate::outgoing::Body;

impl Gateway {
    pub(super) async fn answer(self: Arc<Self>, request: Request<Incoming>, peer: IpAddr) -> Response<Body> {
        let request = ClientBody::wrap(request);
        let caller =
            Caller { peer, subject: None, uses_tls: self.options.tls.is_some(), is_proxy: self.options.behind_proxy };
        let client = caller.address(request.headers());
        let mut exchange = Exchange::begin(&request, client, self.unrouted.clone(), self.log.clone());
        let active = match self.table().find(&request) {
            Ok(active) => active,
            Err(refusal) => return exchange.end_with(refusal.into_response()),
        };
        exchange.set_route(&active);
        let (route, origin) = (&active.route, request.headers().get(header::ORIGIN).cloned());
        let response = match cors::preflight(route, &request) {
            Some(response) => response,
            None => self.admit(&active, request, caller, &mut exchange).await,
        };
        let mut response = response.unwrap_or_else(Refusal::into_response);
        headers::edit(response.headers_mut(), &route.remove_response_headers, &route.set_response_headers);
        refusal::forbid_caching(&mut response);
        cors::allow(route, origin, response.headers_mut());
        exchange.end_with(response)
    }

    async fn admit(
        &self,
        active: &Active,
        request: Request<ClientBody>,
        mut caller: Caller,
        exchange: &mut Exchange,
    ) -> Result<Response<Body>, Refusal> {
        let route = &active.route;
        cors::check_websocket(route, &request, &caller)?;
        if route.jwt {
            let (issuer, key_url) = (self.options.issuer.as_ref(), self.key_url.as_ref());
            let subject = tokens::subject(issuer, key_url, route, request.headers()).await?;
            exchange.set_subject(&subject);
            caller.subject = Some(subject);
        }
        let Some(limit) = route.consumer_per_minute else {
            return self.fetch(active, request, &caller, exchange).await;
        };
        let consumer =
            caller.subject.clone().unwrap_or_else(|| consumers::of_address(caller.address(request.headers())));
        let remaining = self.consumers.admit(&active.name, &consumer, limit).await?;
        let mut response = self.fetch(active, request, &caller, exchange).await.unwrap_or_else(Refusal::into_response);
        response.headers_mut().insert(consumers::LIMIT, limit.into());
        response.headers_mut().insert(consumers::REMAINING, remaining.into());
        Ok(response)
    }

    async fn fetch(
        &self,
        active: &Active,
        request: Request<ClientBody>,
        caller: &Caller,
        exchange: &mut Exchange,
    ) -> Result<Response<Body>, Refusal> {
        let headers = headers::forwarded(&request, caller, &active.route)?;
        let lookup = (active.route.cache && cache::is_plain_get(&request))
            .then(|| Lookup::new(cache::url(&request), &active.name, active.version, &headers))
            .flatten();
        if let Some(response) = lookup.as_ref().and_then(|lookup| self.cache.get(lookup, SystemTime::now())) {
            exchange.set_cached();
            return Ok(response);
        }
        // A request with an unsafe method, such as POST, invalidates the URL's cached responses.
        // This applies even if this route has no cache, because a route for other methods may have
        // cached the URL.
        let changed = (!request.method().is_safe()).then(|| (cache::host(&request), cache::url(&request)));
        let call = Call::prepare(&self.http, active, request, headers).await?;
        let write = changed.map(|(host, url)| self.cache.begin_write(host, url));
        let response = call.send().await;
        if let Some(write) = write {
            write.end(&response);
        }
        let response = response?;
        Ok(match lookup {
            Some(lookup) => self.cache.fill(lookup, response, SystemTime::now()),
            None => response,
        })
    }
}
