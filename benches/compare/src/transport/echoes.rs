//! Echo programs on plain tokio.

use std::future::Future;
use std::io;
use std::net::TcpListener;

use bytes::Bytes;
use futures_util::{FutureExt, SinkExt, StreamExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::net::TcpStream;
use tokio_util::codec::{Framed, LengthDelimitedCodec};

use super::{Echo, Responder};

/// The size of each read buffer and write buffer.
const BUFFER_BYTES: usize = 64 << 10;

/// Connects to a thread that runs `respond`.
fn connect<F: Future<Output = ()>>(
    respond: impl FnOnce(TcpStream) -> F + Send + 'static,
) -> (TcpStream, Responder) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("a bound address");
    let responder = Responder::start(move || async move {
        let (stream, _) = listener.accept().expect("a connection");
        stream.set_nonblocking(true).expect("a TCP option");
        let stream = TcpStream::from_std(stream).expect("a runtime");
        stream.set_nodelay(true).expect("a TCP option");
        respond(stream).await;
    });
    let stream = responder.runtime.block_on(async {
        let stream = TcpStream::connect(address).await.expect("a connection");
        stream.set_nodelay(true).expect("a TCP option");
        stream
    });
    (stream, responder)
}

/// Sends raw bytes back, without finding the messages in them.
async fn send_back(mut stream: TcpStream) {
    let mut buffer = vec![0; BUFFER_BYTES];
    while let Ok(read @ 1..) = stream.read(&mut buffer).await {
        if stream.write_all(&buffer[..read]).await.is_err() {
            break;
        }
    }
}

/// Raw bytes, with one write per round. This is the limit of the kernel.
pub(super) struct WritePerRound {
    stream: TcpStream,
    out: Vec<u8>,
    back: Vec<u8>,
    bytes: usize,
}

impl Echo for WritePerRound {
    fn start(bytes: usize) -> (Self, Responder) {
        let (stream, responder) = connect(send_back);
        let echo = Self {
            stream,
            out: Vec::new(),
            back: Vec::new(),
            bytes,
        };
        (echo, responder)
    }

    async fn round(&mut self, messages: usize) {
        self.out.resize(messages * self.bytes, 7);
        self.back.resize(messages * self.bytes, 0);
        let (mut reader, mut writer) = self.stream.split();
        let (written, read) = tokio::join!(
            writer.write_all(&self.out),
            reader.read_exact(&mut self.back)
        );
        written.expect("the connection is open");
        read.expect("the responder sends it back");
    }
}

/// Messages whose length both sides know, through buffers. If `SUMMED`, each message ends with a
/// CRC-32.
pub(super) struct Messages<const SUMMED: bool> {
    stream: Buffered,
    message: Vec<u8>,
}

const SUM_BYTES: usize = 4;

impl<const SUMMED: bool> Messages<SUMMED> {
    fn message(bytes: usize) -> Vec<u8> {
        vec![7; bytes + if SUMMED { SUM_BYTES } else { 0 }]
    }

    async fn write(stream: &mut Buffered, message: &mut [u8]) {
        if SUMMED && let Some((body, sum)) = message.split_last_chunk_mut::<SUM_BYTES>() {
            *sum = crc32fast::hash(body).to_le_bytes();
        }
        let written = stream.write_all(message).await;
        written.expect("the connection is open");
    }

    async fn read(stream: &mut Buffered, message: &mut [u8]) -> io::Result<()> {
        stream.read_exact(message).await?;
        if SUMMED && let Some((body, sum)) = message.split_last_chunk::<SUM_BYTES>() {
            assert_eq!(crc32fast::hash(body).to_le_bytes(), *sum, "wrong checksum");
        }
        Ok(())
    }
}

type Buffered = BufReader<BufWriter<TcpStream>>;

fn buffered(stream: TcpStream) -> Buffered {
    BufReader::with_capacity(BUFFER_BYTES, BufWriter::with_capacity(BUFFER_BYTES, stream))
}

impl<const SUMMED: bool> Echo for Messages<SUMMED> {
    fn start(bytes: usize) -> (Self, Responder) {
        let (stream, responder) = connect(move |stream| async move {
            let mut stream = buffered(stream);
            let mut message = Self::message(bytes);
            while Self::read(&mut stream, &mut message).await.is_ok() {
                Self::write(&mut stream, &mut message).await;
                // Flush only when no complete message waits in the read buffer.
                if stream.buffer().len() < message.len() {
                    stream.flush().await.expect("the connection is open");
                }
            }
        });
        let stream = buffered(stream);
        let message = Self::message(bytes);
        (Self { stream, message }, responder)
    }

    async fn round(&mut self, messages: usize) {
        for _ in 0..messages {
            Self::write(&mut self.stream, &mut self.message).await;
        }
        self.stream.flush().await.expect("the connection is open");
        for _ in 0..messages {
            let read = Self::read(&mut self.stream, &mut self.message).await;
            read.expect("the responder sends it back");
        }
    }
}

type Framing = Framed<TcpStream, LengthDelimitedCodec>;

/// By default, `Framed` would write to the socket after every 8 KiB.
fn framed(stream: TcpStream) -> Framing {
    Framed::with_capacity(stream, LengthDelimitedCodec::new(), BUFFER_BYTES)
}

async fn feed(stream: &mut Framing, frame: Bytes) {
    let fed = stream.feed(frame).await;
    fed.expect("the connection is open");
}

async fn flush(stream: &mut Framing) {
    let flushed = SinkExt::<Bytes>::flush(stream).await;
    flushed.expect("the connection is open");
}

/// Messages with a length prefix, by tokio-util.
pub(super) struct Frames {
    stream: Framing,
    payload: Bytes,
}

impl Echo for Frames {
    fn start(bytes: usize) -> (Self, Responder) {
        let (stream, responder) = connect(|stream| async move {
            let mut stream = framed(stream);
            while let Some(Ok(frame)) = stream.next().await {
                feed(&mut stream, frame.freeze()).await;
                // Flush only when no complete frame has arrived.
                while let Some(Some(Ok(frame))) = stream.next().now_or_never() {
                    feed(&mut stream, frame.freeze()).await;
                }
                flush(&mut stream).await;
            }
        });
        let stream = framed(stream);
        let payload = Bytes::from(vec![7; bytes]);
        (Self { stream, payload }, responder)
    }

    async fn round(&mut self, messages: usize) {
        for _ in 0..messages {
            feed(&mut self.stream, self.payload.clone()).await;
        }
        flush(&mut self.stream).await;
        for _ in 0..messages {
            let frame = self.stream.next().await;
            frame
                .expect("the connection is open")
                .expect("a valid frame");
        }
    }
}
