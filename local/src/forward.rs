//! The forwarding that all TCP proxies share. Each proxy adds a [`Policy`] with its faults.
//!
//! Each direction of a connection is a queue. Reading continues while earlier chunks are delayed,
//! so a delay does not limit the throughput. Bytes are never reordered or skipped: a chunk that is
//! refused closes its connection.

use std::{future, io, net::SocketAddr, time::Duration};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        TcpListener, TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

/// Without this pause, a process that is out of file descriptors would spin.
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_millis(10);

/// A direction of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the client to the server.
    Requests,
    /// From the server to the client.
    Answers,
}

/// How long a chunk is on its way.
#[derive(Clone, Copy, Debug, Default)]
pub struct Transit {
    /// The latencies of several chunks overlap.
    pub latency: Duration,
    /// The chunk occupies the line for this long, so these times add up.
    pub transmission: Duration,
}

/// What a proxy does to a connection. The defaults forward everything at once.
pub trait Policy: Sync {
    /// The size of the largest read.
    const CHUNK_BYTES: usize = 64 * 1024;
    /// Reading pauses while a direction has queued this many chunks.
    const CHUNKS_IN_FLIGHT: usize = 256;

    /// Called when a chunk of this length has been read. The end of the stream has length 0.
    fn transit(&self, _length: usize) -> Transit {
        Transit::default()
    }

    /// Called when a chunk is due. The chunk and all after it are held back until this returns.
    /// `false` closes the connection without delivering them.
    fn admit(&self, _direction: Direction, _chunk: &[u8]) -> impl Future<Output = bool> + Send {
        future::ready(true)
    }

    /// Called when a chunk has been written.
    fn delivered(&self) {}
}

/// The policy without faults.
#[derive(Clone, Copy, Debug)]
pub struct Transparent;

impl Policy for Transparent {}

/// Runs `connection` in a task for each client, with the client's address. This never returns.
/// Dropping it closes the listener and all connections.
pub async fn serve<F>(listener: TcpListener, mut connection: impl FnMut(TcpStream, SocketAddr) -> F)
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let mut connections = JoinSet::new();
    loop {
        // A connection's error needs no report, because both of its ends see it closed.
        while connections.try_join_next().is_some() {}
        match listener.accept().await {
            Ok((client, address)) => {
                connections.spawn(connection(client, address));
            }
            // The client has reset the connection, or too many files are open. Neither lasts.
            Err(_) => sleep(ACCEPT_AGAIN_AFTER).await,
        }
    }
}

/// Forwards both directions until one of them ends, as our protocols don't use half-closed
/// connections. The data that was sent before a close is still delivered.
///
/// # Errors
/// Reading or writing failed.
pub async fn carry(
    mut client: TcpStream,
    mut server: TcpStream,
    policy: &impl Policy,
) -> io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    tokio::select! {
        ended = pump(from_client, to_server, Direction::Requests, policy) => ended,
        ended = pump(from_server, to_client, Direction::Answers, policy) => ended,
    }
}

struct Chunk {
    due: Instant,
    /// The result of one read. It is empty at the end of the stream.
    bytes: io::Result<Vec<u8>>,
}

async fn pump<P: Policy>(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    direction: Direction,
    policy: &P,
) -> io::Result<()> {
    let (queue, mut in_flight) = mpsc::channel(P::CHUNKS_IN_FLIGHT);
    let read = async move {
        let mut buffer = vec![0; P::CHUNK_BYTES];
        let mut due = Instant::now();
        loop {
            let bytes = from.read(&mut buffer).await.map(|length| buffer[..length].to_vec());
            let length = bytes.as_ref().map_or(0, Vec::len);
            let transit = policy.transit(length);
            due = due.max(Instant::now() + transit.latency) + transit.transmission;
            if queue.send(Chunk { due, bytes }).await.is_err() || length == 0 {
                // The writer ends the direction, after it has delivered the queue.
                return future::pending().await;
            }
        }
    };
    let write = async {
        while let Some(Chunk { due, bytes }) = in_flight.recv().await {
            // Even a timer that is due may take a millisecond.
            if due > Instant::now() {
                sleep_until(due).await;
            }
            let bytes = bytes?;
            if bytes.is_empty() || !policy.admit(direction, &bytes).await {
                break;
            }
            to.write_all(&bytes).await?;
            policy.delivered();
        }
        Ok(())
    };
    tokio::select! {
        biased;
        never = read => never,
        ended = write => ended,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EACH_BYTE: Duration = Duration::from_millis(10);

    /// A slow line that refuses the answer `!`.
    struct Faulty;

    impl Policy for Faulty {
        const CHUNK_BYTES: usize = 1;

        fn transit(&self, length: usize) -> Transit {
            Transit { latency: Duration::ZERO, transmission: EACH_BYTE * length as u32 }
        }

        async fn admit(&self, direction: Direction, chunk: &[u8]) -> bool {
            direction == Direction::Requests || chunk != b"!"
        }
    }

    struct Connection {
        client: TcpStream,
        server: TcpStream,
        proxy: JoinSet<()>,
    }

    async fn connect() -> io::Result<Connection> {
        let server = TcpListener::bind("127.0.0.1:0").await?;
        let to = server.local_addr()?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let client = TcpStream::connect(listener.local_addr()?).await?;
        let mut proxy = JoinSet::new();
        proxy.spawn(serve(listener, move |client, _| async move {
            carry(client, TcpStream::connect(to).await?, &Faulty).await
        }));
        Ok(Connection { client, server: server.accept().await?.0, proxy })
    }

    async fn until_closed(mut stream: TcpStream) -> io::Result<String> {
        let mut text = String::new();
        tokio::time::timeout(Duration::from_secs(60), stream.read_to_string(&mut text)).await??;
        Ok(text)
    }

    #[tokio::test]
    async fn a_slow_line_delivers_everything_before_it_closes() -> io::Result<()> {
        let mut connection = connect().await?;
        let began = Instant::now();
        connection.client.write_all(b"ab!cd").await?;
        drop(connection.client);
        assert_eq!(until_closed(connection.server).await?, "ab!cd");
        assert!(began.elapsed() >= 5 * EACH_BYTE);
        Ok(())
    }

    #[tokio::test]
    async fn nothing_follows_a_refused_chunk() -> io::Result<()> {
        let mut connection = connect().await?;
        connection.server.write_all(b"ab!cd").await?;
        assert_eq!(until_closed(connection.client).await?, "ab");
        Ok(())
    }

    #[tokio::test]
    async fn connections_end_with_their_proxy() -> io::Result<()> {
        let connection = connect().await?;
        drop(connection.proxy);
        assert_eq!(until_closed(connection.client).await?, "");
        assert_eq!(until_closed(connection.server).await?, "");
        Ok(())
    }
}
