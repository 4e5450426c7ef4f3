//! The bodies of requests, within their limits of size and time.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use compute::app::TrafficLimits;
use http_body_util::{BodyExt, Either, Full};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::{Sleep, sleep};

use crate::limits::{ENTRANCE_BODY_BYTES_MAX, ENTRANCE_BUFFERED_BYTES_MAX, ENTRANCE_UPLOAD_TIMEOUT, duration};
use crate::refusal::Refusal;
use crate::uploads::Place;

/// Completely read, or still arriving.
pub(crate) type RequestBody = Either<Full<Bytes>, Upload>;

pub(crate) struct Upload {
    incoming: Incoming,
    received: u64,
    bytes_max: u64,
    deadline: Pin<Box<Sleep>>,
    _place: Place,
}

/// Reads a short body to its end, so that a slow client holds no connection of a replica.
pub(crate) async fn receive(
    incoming: Incoming,
    limits: TrafficLimits,
    enter: impl FnOnce() -> Option<Place>,
) -> Result<RequestBody, Refusal> {
    let length = incoming.size_hint().exact();
    if incoming.is_end_stream() {
        return Ok(Either::Left(Full::default()));
    }
    let bytes_max = limits.body_bytes_max.unwrap_or(ENTRANCE_BODY_BYTES_MAX);
    let timeout = limits.upload_timeout_ms.map_or(duration(ENTRANCE_UPLOAD_TIMEOUT), Duration::from_millis);
    let upload = Upload {
        incoming,
        bytes_max,
        received: 0,
        _place: enter().ok_or(Refusal::TooManyUploads)?,
        deadline: Box::pin(sleep(timeout)),
    };
    match length {
        Some(length) if length > bytes_max => Err(Refusal::TooLarge(bytes_max)),
        Some(..=ENTRANCE_BUFFERED_BYTES_MAX) => Ok(Either::Left(Full::new(upload.collect().await?.to_bytes()))),
        _ => Ok(Either::Right(upload)),
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Refusal;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Refusal>>> {
        let data = match Pin::new(&mut self.incoming).poll_frame(cx) {
            Poll::Pending => return self.deadline.as_mut().poll(cx).map(|()| Some(Err(Refusal::TooSlow))),
            Poll::Ready(Some(Err(_))) => return Poll::Ready(Some(Err(Refusal::BadBody))),
            // Trailers are dropped, because some servers would take them for headers.
            Poll::Ready(frame) => frame.and_then(|frame| frame.ok()?.into_data().ok()),
        };
        let Some(data) = data else { return Poll::Ready(None) };
        self.received += data.len() as u64;
        let deadline = self.deadline.deadline() + Duration::from_millis(data.len() as u64);
        self.deadline.as_mut().reset(deadline);
        Poll::Ready(Some(if self.received > self.bytes_max {
            Err(Refusal::TooLarge(self.bytes_max))
        } else {
            Ok(Frame::data(data))
        }))
    }

    fn size_hint(&self) -> SizeHint {
        self.incoming.size_hint()
    }
}

/// A body that keeps `held` until it has been sent.
pub(crate) struct Holding<T> {
    pub body: Incoming,
    pub _held: T,
}

impl<T: Unpin> Body for Holding<T> {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
