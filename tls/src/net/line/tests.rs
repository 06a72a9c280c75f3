use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex},
    time::timeout,
};

use super::*;
use crate::net::frames::PREFACE;

const SECOND: Duration = Duration::from_secs(1);
const KEEPALIVE: Keepalive =
    Keepalive { interval: Duration::from_secs(5), timeout: Duration::from_secs(2) };
const BUFFER_BYTES: usize = 4096;

fn frame(kind: u8, flags: u8, length: u8) -> Vec<u8> {
    let mut frame = vec![0, 0, length, kind, flags, 0, 0, 0, 0];
    frame.resize(frame.len() + usize::from(length), 6);
    frame
}

/// A client's line after its preface and settings, and the other end.
struct Ends {
    line: Line<DuplexStream>,
    other: DuplexStream,
}

impl Ends {
    async fn new() -> Self {
        let (near, other) = duplex(BUFFER_BYTES);
        let mut ends = Self { line: Line::of_client(near, KEEPALIVE, Progress::default()), other };
        ends.line.write_all(&[PREFACE, &frame(4, 0, 0)[..]].concat()).await.unwrap();
        ends.sent().await;
        ends
    }

    /// The line receives `bytes`, and then nothing for `time`.
    async fn receive(&mut self, bytes: &[u8], time: Duration) -> io::Result<()> {
        self.other.write_all(bytes).await.unwrap();
        let mut all = Vec::new();
        timeout(time, self.line.read_to_end(&mut all)).await.unwrap_or(Ok(0)).map(drop)
    }

    /// What the line has sent since the last call.
    async fn sent(&mut self) -> Vec<u8> {
        let mut all = Vec::new();
        timeout(SECOND / 100, self.other.read_to_end(&mut all)).await.unwrap_err();
        all
    }
}

#[tokio::test(start_paused = true)]
async fn only_frames_that_arrive_slowly_are_progress() {
    let mut ends = Ends::new().await;
    for _ in 0..5 {
        ends.receive(&frame(0, 0, 91), SECOND).await.unwrap();
    }
    assert_eq!(ends.line.progress.age(), None);
    assert!(ends.sent().await.is_empty());
    for piece in frame(0, 0, 91).chunks(25) {
        ends.receive(piece, SECOND).await.unwrap();
    }
    assert!(ends.line.progress.age().unwrap() < 2 * SECOND);
    assert_eq!(ends.sent().await, REPORT.repeat(3));
}

#[tokio::test(start_paused = true)]
async fn a_requested_report_wakes_an_idle_line() {
    let Ends { mut line, mut other } = Ends::new().await;
    let progress = line.progress().clone();
    tokio::spawn(async move { line.read_u8().await });
    for _ in 0..2 {
        let mut sent = [0; REPORT.len()];
        timeout(SECOND, other.read_exact(&mut sent)).await.unwrap_err();
        progress.report();
        timeout(SECOND, other.read_exact(&mut sent)).await.unwrap().unwrap();
        assert_eq!(sent, REPORT);
    }
}

#[tokio::test(start_paused = true)]
async fn a_report_interrupts_no_frame_and_no_block_of_headers() {
    let block = [frame(1, 0, 5), frame(9, 4, 5)].concat();
    for cut in 1..block.len() {
        let mut ends = Ends::new().await;
        ends.line.write_all(&block[..cut]).await.unwrap();
        for piece in frame(0, 0, 91).chunks(50) {
            ends.receive(piece, SECOND).await.unwrap();
        }
        ends.line.write_all(&block[cut..]).await.unwrap();
        ends.line.flush().await.unwrap();
        assert_eq!(ends.sent().await, [&block[..], &REPORT[..]].concat(), "cut at {cut}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_ping_may_stay_unanswered_only_while_something_arrives() {
    let mut ends = Ends::new().await;
    ends.line.write_all(&frame(6, 0, 8)).await.unwrap();
    for _ in 0..60 {
        ends.receive(&REPORT, SECOND).await.unwrap();
    }
    assert!(ends.line.progress.age().unwrap() < 2 * SECOND);
    assert_eq!(ends.receive(&[], 7 * SECOND).await.unwrap_err().kind(), io::ErrorKind::TimedOut);

    let mut ends = Ends::new().await;
    ends.line.write_all(&frame(6, 0, 8)).await.unwrap();
    ends.receive(&frame(6, 1, 8), 60 * SECOND).await.expect("an idle line stays open");
    ends.line.write_all(&frame(6, 0, 8)).await.unwrap();
    assert_eq!(ends.receive(&[], 3 * SECOND).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
}

#[tokio::test(start_paused = true)]
async fn a_buffer_that_stays_full_ends_the_line() {
    let mut ends = Ends::new().await;
    let frames = frame(0, 0, 200).repeat(BUFFER_BYTES);
    let written = timeout(8 * SECOND, ends.line.write_all(&frames)).await.unwrap();
    assert_eq!(written.unwrap_err().kind(), io::ErrorKind::TimedOut);
}

#[tokio::test(start_paused = true)]
async fn reports_count_while_a_write_waits_and_nothing_reads() {
    let mut ends = Ends::new().await;
    ends.receive(&frame(4, 0, 0), SECOND).await.unwrap();
    let frames = frame(0, 0, 200).repeat(BUFFER_BYTES);
    let reports = async {
        for _ in 0..20 {
            ends.other.write_all(&REPORT).await.unwrap();
            sleep(SECOND).await;
        }
    };
    tokio::select! {
        written = ends.line.write_all(&frames) => panic!("the write has ended: {written:?}"),
        () = reports => {}
    }
    assert!(ends.line.progress.age().unwrap() < 2 * SECOND);
    for _ in 0..20 {
        let mut read = [0; REPORT.len()];
        ends.line.read_exact(&mut read).await.unwrap();
        assert_eq!(read, REPORT);
    }
}
