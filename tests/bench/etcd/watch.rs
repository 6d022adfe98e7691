//! The gRPC client's watches: one stream that carries any number of them, as in etcd's own client.

use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::Stream;
use hyper::http::uri::PathAndQuery;
use tonic::Streaming;
use tonic_prost::ProstCodec;

use super::{Client, EtcdError, KeyValue};
use crate::measure::key;
use crate::process::REQUEST_TIMEOUT;

/// An open stream of watches.
pub struct Watches(Streaming<WatchResponse>);

impl Watches {
    /// Watches each key with one of these numbers, and waits until the server has confirmed all.
    pub async fn open(client: &mut Client, numbers: Range<usize>) -> Result<Self, EtcdError> {
        client.grpc.ready().await?;
        let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        let requests = tonic::Request::new(Requests(numbers.clone()));
        let opened = client.grpc.streaming(requests, path, ProstCodec::default());
        let mut watches = Watches(opened.await.map_err(Box::new)?.into_inner());
        for _ in numbers {
            if !watches.response().await?.created {
                return Err(EtcdError::Watch("its confirmation"));
            }
        }
        Ok(watches)
    }

    /// Waits for the next response, which must be one event of the key with this number.
    pub async fn expect_event(&mut self, number: usize) -> Result<(), EtcdError> {
        match &self.response().await?.events[..] {
            [Event { kv: Some(item) }] if item.key == key(number).as_bytes() => Ok(()),
            _ => Err(EtcdError::Watch("the event of a put")),
        }
    }

    async fn response(&mut self) -> Result<WatchResponse, EtcdError> {
        let response = tokio::time::timeout(REQUEST_TIMEOUT, self.0.message()).await;
        let response = response.map_err(|_| EtcdError::Watch("anything in time"))?;
        let response = response.map_err(Box::new)?.filter(|it| !it.canceled);
        response.ok_or(EtcdError::Watch("more before it ended"))
    }
}

/// Yields a request for each key number, and then keeps the stream open.
struct Requests(Range<usize>);

impl Stream for Requests {
    type Item = WatchRequest;

    fn poll_next(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<WatchRequest>> {
        let Some(number) = self.0.next() else {
            return Poll::Pending;
        };
        let key = key(number).into_bytes();
        let create_request = Some(WatchCreateRequest { key });
        Poll::Ready(Some(WatchRequest { create_request }))
    }
}

/// The variant of `etcdserverpb.WatchRequest` that creates a watch.
#[derive(Clone, PartialEq, prost::Message)]
struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    create_request: Option<WatchCreateRequest>,
}

/// `etcdserverpb.WatchCreateRequest` for the future changes of one key.
#[derive(Clone, PartialEq, prost::Message)]
struct WatchCreateRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

/// The fields of `etcdserverpb.WatchResponse` that are used here.
#[derive(Clone, PartialEq, prost::Message)]
struct WatchResponse {
    #[prost(bool, tag = "3")]
    created: bool,
    #[prost(bool, tag = "4")]
    canceled: bool,
    #[prost(message, repeated, tag = "11")]
    events: Vec<Event>,
}

/// The field of `mvccpb.Event` that is used here.
#[derive(Clone, PartialEq, prost::Message)]
struct Event {
    #[prost(message, optional, tag = "2")]
    kv: Option<KeyValue>,
}
