//! MessagePack in frames over TCP.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::codec::{Framed, LengthDelimitedCodec};

pub type Connection = Framed<TcpStream, LengthDelimitedCodec>;

fn framed(stream: TcpStream) -> Result<Connection> {
    stream.set_nodelay(true)?;
    let mut codec = LengthDelimitedCodec::new();
    codec.set_max_frame_length(1 << 30);
    Ok(Framed::with_capacity(stream, codec, 256 << 10))
}

pub async fn connect(address: SocketAddr) -> Result<Connection> {
    framed(TcpStream::connect(address).await?)
}

/// Answers each connection in a task of its own.
pub async fn serve<F>(listener: TcpListener, answer: impl Fn(Connection) -> F) -> Result<()>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    loop {
        let (stream, _) = listener.accept().await?;
        tokio::spawn(answer(framed(stream)?));
    }
}

pub fn encode(message: &impl Serialize) -> Bytes {
    rmp_serde::to_vec(message)
        .expect("the messages have a form in MessagePack")
        .into()
}

pub async fn receive<T: DeserializeOwned>(connection: &mut Connection) -> Result<T> {
    let frame = connection
        .next()
        .await
        .context("the connection is closed")??;
    Ok(rmp_serde::from_slice(&frame)?)
}

/// One request on a new connection.
pub async fn call<T: DeserializeOwned>(address: SocketAddr, request: impl Serialize) -> Result<T> {
    let mut connection = connect(address).await?;
    connection.send(encode(&request)).await?;
    receive(&mut connection).await
}
