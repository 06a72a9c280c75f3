//! Transfers to a disk whose syncs fail. Linux reports each failure once.

use std::sync::atomic::{AtomicU64, Ordering};

use super::*;
use crate::log_store::RealDisk;

/// Fails the n-th sync of a file or directory. Later ones succeed, which proves nothing.
struct FailsOnce(AtomicU64);

impl FailsOnce {
    fn fails(&self) -> io::Result<()> {
        match self.0.fetch_sub(1, Ordering::Relaxed) {
            1 => Err(io::Error::from_raw_os_error(libc::EIO)),
            _ => Ok(()),
        }
    }
}

impl Disk for FailsOnce {
    fn write(&self, file: &File, at: u64, bytes: &[u8]) -> io::Result<()> {
        RealDisk.write(file, at, bytes)
    }

    fn sync(&self, _: &File) -> io::Result<()> {
        self.fails()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        self.fails()
    }
}

const FILES: [(&str, usize); 2] = [("1.sst", 3000), ("2.sst", 500)];

fn begin() -> pb::SnapshotBegin {
    let file = |(name, size): &(&str, usize)| pb::SnapshotFile {
        name: (*name).to_owned(),
        size: *size as u64,
        sparse_bytes: None,
    };
    pb::SnapshotBegin {
        snapshot_id: "n1-t1-i9-b3500".to_owned(),
        files: FILES.iter().map(file).collect(),
        ..pb::SnapshotBegin::default()
    }
}

fn open(root: &Path, disk: &Arc<FailsOnce>) -> IncomingSnapshot {
    let slot = Arc::new(tokio::sync::Mutex::new(())).try_lock_owned().unwrap();
    IncomingSnapshot::open(root.to_owned(), &begin(), 0, disk.clone(), slot).unwrap()
}

/// Sends what is missing, like a leader, and returns the number of bytes that were sent.
fn transfer(mut files: IncomingSnapshot) -> (u64, Result<SnapshotDir, ReceiveError>) {
    let mut sent = 0;
    let all = || {
        let resume = files.resume();
        for (number, ((_, size), have)) in (0..).zip(FILES.iter().zip(resume.files)) {
            let content = vec![number as u8 + 7; *size];
            let data = content[have.have_bytes as usize..].to_vec();
            sent += data.len() as u64;
            if !data.is_empty() {
                let (offset, crc32c) = (have.have_bytes, crc32c::crc32c(&data));
                files.chunk(&pb::SnapshotChunk {
                    file: number,
                    offset,
                    data: data.into(),
                    crc32c,
                })?;
            }
            let crc32c = crc32c::crc32c(&content);
            files.file_end(&pb::SnapshotFileEnd { file: number, crc32c })?;
        }
        files.finish().map(|(dir, _)| dir)
    };
    let result = all();
    (sent, result)
}

#[test]
fn what_a_failed_sync_may_have_lost_is_sent_again() {
    let whole = 3500;
    // Which sync fails, and what the next attempt has to send: that file, or all of it.
    for (failing, again) in [(1, whole), (2, 500), (3, whole), (4, whole)] {
        let dir = tempfile::tempdir().unwrap();
        let disk = Arc::new(FailsOnce(AtomicU64::new(failing)));
        let (sent, failed) = transfer(open(dir.path(), &disk));
        assert!(matches!(failed, Err(ReceiveError::Io(_))), "sync {failing}");
        assert_eq!(sent, if failing == 1 { 3000 } else { whole });
        let (sent, received) = transfer(open(dir.path(), &disk));
        assert_eq!(sent, again, "after sync {failing} failed");
        assert_eq!(received.unwrap().bytes(), whole);
    }
}

#[test]
fn an_interrupted_transfer_is_continued() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(FailsOnce(AtomicU64::new(0)));
    let mut files = open(dir.path(), &disk);
    let data = vec![7; 1000];
    let crc32c = crc32c::crc32c(&data);
    files.chunk(&pb::SnapshotChunk { file: 0, offset: 0, data: data.into(), crc32c }).unwrap();
    drop(files);
    let (sent, received) = transfer(open(dir.path(), &disk));
    assert_eq!((sent, received.unwrap().bytes()), (2500, 3500));
}

#[test]
fn a_disk_that_fills_up_is_reported_as_full() {
    use pb::peer_error::Kind;
    for (errno, kind) in
        [(libc::ENOSPC, Kind::NoSpace), (libc::EDQUOT, Kind::NoSpace), (libc::EIO, Kind::Io)]
    {
        let frame = ReceiveError::from(io::Error::from_raw_os_error(errno)).to_frame();
        assert_eq!(frame.kind(), kind, "{}", frame.message);
    }
}

#[test]
fn only_a_sparse_file_may_have_holes_and_it_is_continued_after_one() {
    let chunk = |file, offset, data: &'static [u8]| pb::SnapshotChunk {
        file,
        offset,
        data: data.into(),
        crc32c: crc32c::crc32c(data),
    };
    let dir = tempfile::tempdir().unwrap();
    let mut begin = begin();
    begin.files[0].sparse_bytes = Some(4);
    let open = || {
        let slot = Arc::new(tokio::sync::Mutex::new(())).try_lock_owned().unwrap();
        IncomingSnapshot::open(dir.path().to_owned(), &begin, 0, Arc::new(RealDisk), slot).unwrap()
    };
    let mut files = open();
    files.chunk(&chunk(0, 0, b"a")).unwrap();
    files.chunk(&chunk(0, 2000, b"bc")).unwrap();
    for refused in [chunk(1, 10, b"x"), chunk(0, 1000, b"x"), chunk(0, 3000, b"x")] {
        assert!(matches!(files.chunk(&refused), Err(ReceiveError::Malformed(_))), "{refused:?}");
    }
    let progress = files.resume();
    drop(files);
    let mut files = open();
    assert_eq!(files.resume(), progress, "holes count as zeros");
    files.chunk(&chunk(0, 2999, b"d")).unwrap();
    let whole = [&b"a"[..], &[0; 1999], b"bc", &[0; 997], b"d"].concat();
    files.file_end(&pb::SnapshotFileEnd { file: 0, crc32c: crc32c::crc32c(&whole) }).unwrap();
    assert!(fs::read(dir.path().join(&begin.snapshot_id).join("1.sst")).unwrap() == whole);
}
