//! A client that writes one key at a time.

use std::net::SocketAddr;

use bytes::{BufMut, Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::{http1, http2};
use hyper::{Request, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;

use super::Service;

/// A connection to the leader.
pub(super) enum Client {
    Quorate(http1::SendRequest<Full<Bytes>>),
    Etcd(http2::SendRequest<Full<Bytes>>),
}

impl Client {
    pub(super) async fn connect(service: Service, address: SocketAddr) -> Result<Self, String> {
        let failed =
            |error: &dyn std::fmt::Display| format!("cannot connect to {address}: {error}");
        let stream = TcpStream::connect(address)
            .await
            .map_err(|error| failed(&error))?;
        stream.set_nodelay(true).map_err(|error| failed(&error))?;
        let stream = TokioIo::new(stream);
        Ok(match service {
            Service::Quorate => {
                let connected = http1::handshake(stream).await;
                let (client, connection) = connected.map_err(|error| failed(&error))?;
                tokio::spawn(connection);
                Self::Quorate(client)
            }
            Service::Etcd => {
                let connected = http2::handshake(TokioExecutor::new(), stream).await;
                let (client, connection) = connected.map_err(|error| failed(&error))?;
                tokio::spawn(connection);
                Self::Etcd(client)
            }
        })
    }

    pub(super) async fn put(&mut self, key: u64, value: &[u8]) -> Result<(), String> {
        let key = format!("key-{key:07}");
        let response = match self {
            Self::Quorate(client) => {
                let request = Request::put(format!("/v1/kv/{key}")).header("host", "quorate");
                let body = Full::new(Bytes::copy_from_slice(value));
                let request = request.body(body).map_err(|error| error.to_string())?;
                client.send_request(request).await
            }
            Self::Etcd(client) => {
                let request = Request::post("http://etcd/etcdserverpb.KV/Put")
                    .header("content-type", "application/grpc")
                    .header("te", "trailers");
                let request = request.body(Full::new(put_request(key.as_bytes(), value)));
                let request = request.map_err(|error| error.to_string())?;
                client.send_request(request).await
            }
        };
        let response = response.map_err(|error| format!("a write failed: {error}"))?;
        let status = response.status();
        let answer = response.into_body().collect().await;
        let answer = answer.map_err(|error| format!("a write failed: {error}"))?;
        let trailers = answer.trailers().cloned().unwrap_or_default();
        let is_ok = match self {
            Self::Quorate(_) => status == StatusCode::OK,
            // In gRPC, the status follows the body.
            Self::Etcd(_) => trailers
                .get("grpc-status")
                .is_some_and(|status| status == "0"),
        };
        if is_ok {
            return Ok(());
        }
        let body = answer.to_bytes();
        Err(format!("a write failed: {status} {trailers:?} {body:?}"))
    }
}

/// A `PutRequest` of etcd with the frame of gRPC: not compressed, the length, and the fields 1
/// (key) and 2 (value).
fn put_request(key: &[u8], value: &[u8]) -> Bytes {
    let mut message = BytesMut::with_capacity(key.len() + value.len() + 16);
    message.put_bytes(0, 5);
    for (field, bytes) in [(1, key), (2, value)] {
        message.put_u8(field << 3 | 2);
        let mut length = bytes.len();
        while length > 0x7f {
            message.put_u8(length as u8 | 0x80);
            length >>= 7;
        }
        message.put_u8(length as u8);
        message.put_slice(bytes);
    }
    let length = message.len() as u32 - 5;
    message[1..5].copy_from_slice(&length.to_be_bytes());
    message.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_put_request_has_the_bytes_of_protobuf_and_grpc() {
        let message = put_request(b"k", &[7; 200]);
        assert_eq!(message[..11], [0, 0, 0, 0, 206, 10, 1, b'k', 18, 200, 1]);
        assert_eq!(message.len(), 5 + 206);
    }
}
