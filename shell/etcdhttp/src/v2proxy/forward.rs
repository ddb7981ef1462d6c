//! Forwards one request to the first member that responds. A write goes to at most one that can have received it.

use crate::v2proxy::{Proxy, now, stats};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Uri, Version};
use http_body::Body as _;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use net::{Body, Code, HttpConnection, HttpRequest, HttpResponse, Status};
use std::time::Duration;

/// A body is buffered, so that it can go to a second member. Go members take forms of up to 10 MiB.
const BODY_BYTES_MAX: usize = 16 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// A member that advertises the proxy's own address, often `localhost:2379`, would make it forward to itself for ever.
const HOPS_MAX: usize = 16;
const FORWARDED_FOR: &str = "x-forwarded-for";

type Rejection = (StatusCode, String);

impl Proxy {
    pub(crate) async fn forward(
        &self,
        request: HttpRequest,
        connection: &HttpConnection,
    ) -> Result<HttpResponse, Rejection> {
        let (method, began) = (stats::label(request.method()), now());
        self.stats.borrow_mut().received(method);
        let mut memory = admission::Reservation::new(&self.account(&connection.peer));
        let announced = request.body().size_hint().exact();
        let body_bytes = announced.unwrap_or(u64::MAX).min(BODY_BYTES_MAX as u64);
        // The pieces, and their concatenation.
        let reserved = memory.wait_for(2 * body_bytes).await;
        reserved.map_err(|rejection| (StatusCode::SERVICE_UNAVAILABLE, rejection.to_string()))?;
        let request = outgoing(request, connection).await?;
        memory.shrink_to(request.body().len() as u64);
        // An abandoned watch must release its connection to the member.
        connection.end_with_client();
        let endpoints = self.endpoints.borrow().available(now());
        if endpoints.is_empty() {
            self.stats.borrow_mut().dropped(method, "zero_endpoints");
            return Err((StatusCode::SERVICE_UNAVAILABLE, "zero endpoints currently available".into()));
        }
        for endpoint in &endpoints {
            match self.client.send(endpoint, &request).await {
                Ok(response) => {
                    self.stats.borrow_mut().handled(method, response.status(), now() - began);
                    return Ok(relay(response));
                }
                Err(net::client::SendError { cause: error, is_repeatable }) => {
                    self.stats.borrow_mut().dropped(method, "failed_sending_request");
                    if self.endpoints.borrow_mut().fail(endpoint, now(), self.settings.failure_wait) {
                        tracing::info!(endpoint, %error, "marked endpoint unavailable");
                    }
                    if !is_repeatable {
                        let text = format!(
                            "no response from {endpoint}, which may have applied the request: {error}"
                        );
                        return Err((StatusCode::BAD_GATEWAY, text));
                    }
                }
            }
        }
        self.stats.borrow_mut().dropped(method, "failed_getting_response");
        Err((StatusCode::BAD_GATEWAY, format!("unable to get response from {} endpoint(s)", endpoints.len())))
    }
}

/// The client's request as a member gets it.
async fn outgoing(request: HttpRequest, connection: &HttpConnection) -> Result<Request<Bytes>, Rejection> {
    let (mut head, body) = request.into_parts();
    let body = match tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, BODY_BYTES_MAX).collect()).await {
        Ok(Ok(body)) => body.to_bytes(),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            return Err((
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("request body exceeds {BODY_BYTES_MAX} bytes"),
            ));
        }
        Ok(Err(error)) => {
            return Err((StatusCode::INTERNAL_SERVER_ERROR, format!("failed to read request body: {error}")));
        }
        Err(_) => {
            return Err((
                StatusCode::REQUEST_TIMEOUT,
                format!("request body took more than {BODY_TIMEOUT:?}"),
            ));
        }
    };
    head.version = Version::HTTP_11;
    head.uri = head.uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
    remove_hop_by_hop(&mut head.headers);
    head.headers.remove("expect");
    head.headers.remove("content-length");
    let client =
        connection.peer.address.map_or("unknown".into(), |address| address.ip().to_canonical().to_string());
    let earlier = head.headers.get_all(FORWARDED_FOR).iter().filter_map(|value| value.to_str().ok());
    let hops = earlier.chain([client.as_str()]).collect::<Vec<_>>().join(", ");
    if hops.split(',').count() > HOPS_MAX {
        return Err((
            StatusCode::LOOP_DETECTED,
            "forwarding loop; check the members' --advertise-client-urls".into(),
        ));
    }
    if let Ok(hops) = HeaderValue::try_from(hops) {
        head.headers.insert(FORWARDED_FOR, hops);
    }
    Ok(Request::from_parts(head, body))
}

/// Passes each piece on as it arrives, at the client's pace.
fn relay(mut response: Response<net::client::Body>) -> HttpResponse {
    remove_hop_by_hop(response.headers_mut());
    response.map(|mut body| {
        Body::written(|writer| async move {
            let mut is_mid_line = false;
            loop {
                match body.next().await {
                    Ok(Some(piece)) => {
                        is_mid_line = piece.last().map_or(is_mid_line, |last| *last != b'\n');
                        writer.write(piece).await;
                    }
                    Err(error) if is_mid_line => {
                        return Err(Status::new(Code::Unavailable, error.to_string()));
                    }
                    // As with Go's proxy, a watch whose member fails ends cleanly, which makes v2 clients repeat it.
                    Ok(None) | Err(_) => return Ok(()),
                }
            }
        })
    })
}

fn remove_hop_by_hop(headers: &mut HeaderMap) {
    for name in [
        "connection",
        "keep-alive",
        "proxy-authenticate",
        "proxy-authorization",
        "te",
        "trailer",
        "transfer-encoding",
        "upgrade",
    ] {
        headers.remove(name);
    }
}
