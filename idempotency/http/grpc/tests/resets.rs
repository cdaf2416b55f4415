//! A real server on loopback, whose client resets an HTTP/2 stream.

use axum::body::Body;
use hyper::client::conn::http2::handshake;
use hyper_util::rt::{TokioExecutor, TokioIo};
use quorate_cells::MemoryCells;
use tokio::net::TcpStream;

use crate::work::{Work, hung_up_then_retried, serve};
use crate::world::{layer, post};

#[tokio::test]
async fn a_request_goes_on_when_its_http_2_stream_is_reset() {
    let work = Work::default();
    let layer = layer(MemoryCells::new());
    let app = work.app().layer(layer.clone());
    let stream = TcpStream::connect(serve(app.clone()).await).await.unwrap();
    let connecting = handshake(TokioExecutor::new(), TokioIo::new(stream));
    let (mut client, connection) = connecting.await.unwrap();
    tokio::spawn(connection);
    let request = post("http://localhost/pay", "a", Body::empty());
    let response = tokio::spawn(client.send_request(request));
    work.has_begun.notified().await;
    response.abort();
    hung_up_then_retried(&work, &layer, &app, "a").await;
}
