//! A tonic server with the layer, and its client. They speak HTTP/2 over a pipe in memory, so tests
//! can pause the clock.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use quorate_cells::BoxFuture;
use quorate_idempotency_http::{Body, IdempotencyLayer};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::metadata::MetadataMap;
use tonic::transport::Server;
use tonic::{Code, Request, Response, Status, Streaming};
use tower::{ServiceBuilder, service_fn};

use crate::world::Runs;

/// A codec whose messages are texts.
#[derive(Clone, Copy)]
struct Text;

impl Codec for Text {
    type Encode = String;
    type Decode = String;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Text {
    type Item = String;
    type Error = Status;

    fn encode(&mut self, text: String, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put_slice(text.as_bytes());
        Ok(())
    }
}

impl Decoder for Text {
    type Item = String;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<String>, Status> {
        let bytes = bytes.copy_to_bytes(bytes.remaining());
        Ok(Some(String::from_utf8(bytes.into()).unwrap()))
    }
}

/// Plays steps that are separated by spaces: `wait` takes 2 s, `hang` never ends, `large` is a
/// message of 2 MiB, a number is an error with that code, and any other word is a message.
pub(crate) fn play(script: &str) -> BoxStream<'static, Result<String, Status>> {
    let steps: Vec<_> = script.split_whitespace().map(str::to_owned).collect();
    let played = stream::iter(steps).filter_map(async |step: String| {
        match (&*step, step.parse()) {
            ("wait", _) => tokio::time::sleep(Duration::from_secs(2)).await,
            ("hang", _) => std::future::pending().await,
            ("large", _) => return Some(Ok("x".repeat(2 << 20))),
            (_, Ok(code)) => return Some(Err(Status::new(Code::from_i32(code), "as asked"))),
            _ => return Some(Ok(step)),
        }
        None
    });
    played.boxed()
}

/// The unary method `/test/Unary` calls `unary`. `/test/Play` answers with the stream that its
/// request describes, `/test/Join` joins a stream of requests, and all other methods echo each
/// message.
async fn route<U>(request: http::Request<Body>, unary: U) -> http::Response<tonic::body::Body>
where
    U: FnMut(Request<String>) -> BoxFuture<'static, Result<Response<String>, Status>>,
{
    let mut grpc = tonic::server::Grpc::new(Text);
    match request.uri().path() {
        "/test/Unary" => grpc.unary(service_fn(unary), request).await,
        "/test/Play" => {
            let method = async |script: Request<String>| Ok(Response::new(play(script.get_ref())));
            grpc.server_streaming(service_fn(method), request).await
        }
        "/test/Join" => {
            let method = async |parts: Request<Streaming<String>>| {
                let parts = parts.into_inner().map(Result::unwrap);
                Ok(Response::new(parts.collect::<String>().await))
            };
            grpc.client_streaming(service_fn(method), request).await
        }
        _ => {
            let method =
                async |all: Request<Streaming<String>>| Ok(Response::new(all.into_inner()));
            grpc.streaming(service_fn(method), request).await
        }
    }
}

pub(crate) struct Client {
    pub(crate) http: SendRequest<tonic::body::Body>,
    pub(crate) runs: Runs,
    pub(crate) key: Option<&'static str>,
}

/// All that a client has seen of a call.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) messages: Vec<String>,
    pub(crate) status: Status,
    pub(crate) metadata: MetadataMap,
}

impl Call {
    pub(crate) fn outcome(&self) -> (String, Code) {
        (self.messages.join(" "), self.status.code())
    }
}

impl Client {
    /// The unary method answers with the first message or error of the script in its request.
    pub(crate) async fn of(layer: IdempotencyLayer) -> Self {
        Self::with_unary(layer, |script| {
            Box::pin(async move {
                play(script.get_ref())
                    .next()
                    .await
                    .unwrap()
                    .map(Response::new)
            })
        })
        .await
    }

    pub(crate) async fn with_unary<U>(layer: IdempotencyLayer, unary: U) -> Self
    where
        U: Fn(Request<String>) -> BoxFuture<'static, Result<Response<String>, Status>>,
        U: Clone + Send + 'static,
    {
        let runs = Runs::default();
        let counted = runs.clone();
        let methods = service_fn(move |request| {
            counted.next();
            let answer: BoxFuture<'static, _> = Box::pin(route(request, unary.clone()));
            async { Ok::<_, Infallible>(answer.await) }
        });
        let (near, far) = tokio::io::duplex(64 << 10);
        let incoming = stream::iter([io::Result::Ok(far)]).chain(stream::pending());
        let service = ServiceBuilder::new().layer(tonic_web::GrpcWebLayer::new());
        let service = service.layer(layer).service(methods);
        tokio::spawn(Server::builder().serve_with_incoming(service, incoming));
        let connecting = handshake(TokioExecutor::new(), TokioIo::new(near));
        let (http, connection) = connecting.await.unwrap();
        tokio::spawn(connection);
        let key = Some("a");
        Self { http, runs, key }
    }

    pub(crate) async fn open(
        &self,
        method: &'static str,
        messages: impl Stream<Item = String> + Send + 'static,
    ) -> Result<Response<Streaming<String>>, Status> {
        let mut request = Request::new(messages);
        let metadata = request.metadata_mut();
        metadata.insert("user", "ann".parse().unwrap());
        if let Some(key) = self.key {
            metadata.insert("idempotency-key", key.parse().unwrap());
        }
        let http = service_fn(|request| self.http.clone().send_request(request));
        let origin = "http://localhost".parse().unwrap();
        let mut grpc = tonic::client::Grpc::with_origin(http, origin);
        let calling = grpc.streaming(request, method.parse().unwrap(), Text);
        let called = tokio::time::timeout(Duration::from_secs(3_600), calling).await;
        called.expect("the call hangs")
    }

    /// Sends one message.
    pub(crate) async fn call(&self, method: &'static str, message: &str) -> Call {
        Self::finish(self.open(method, stream::iter([message.to_owned()])).await).await
    }

    /// Sends the messages of a script.
    pub(crate) async fn stream(&self, method: &'static str, script: &str) -> Call {
        Self::finish(self.open(method, play(script).map(Result::unwrap)).await).await
    }

    async fn finish(opened: Result<Response<Streaming<String>>, Status>) -> Call {
        let mut messages = Vec::new();
        let (metadata, status) = match opened.map(Response::into_parts) {
            Err(status) => (status.metadata().clone(), status),
            Ok((metadata, mut stream, _)) => loop {
                match stream.message().await {
                    Ok(Some(message)) => messages.push(message),
                    Ok(None) => break (metadata, Status::ok("")),
                    Err(status) => break (metadata, status),
                }
            },
        };
        Call {
            messages,
            status,
            metadata,
        }
    }
}

/// A request for the unary method whose bytes arrive in `pieces`, each after a `pause`.
pub(crate) fn in_pieces(
    kind: &str,
    pieces: &'static [&'static [u8]],
    pause: Duration,
) -> http::Request<tonic::body::Body> {
    let frames = stream::iter(pieces).then(move |piece| async move {
        tokio::time::sleep(pause).await;
        Ok::<_, Status>(http_body::Frame::data(Bytes::from_static(piece)))
    });
    let body = tonic::body::Body::new(http_body_util::StreamBody::new(frames));
    let request = http::Request::post("http://localhost/test/Unary").header("content-type", kind);
    let request = request.header("user", "ann").header("idempotency-key", "a");
    request.body(body).unwrap()
}
