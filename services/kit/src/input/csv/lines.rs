//! An input that keeps its bytes until they are passed, and counts lines with any line ends.

use std::io::{self, Read};

use super::{Input, invalid};
use crate::input::split::MAX_RECORD_BYTES;

const READ_BYTES: usize = 64 << 10;

pub(super) struct Lines {
    input: Input,
    buffer: Vec<u8>,
    /// How much of the buffer was passed.
    passed: usize,
    /// How much of the buffer was passed, or given to the CSV reader.
    given: usize,
    /// The line of the first byte that was not passed.
    pub line: u64,
    last_passed: u8,
}

impl Lines {
    pub fn new(input: Input) -> Self {
        Self { input, buffer: Vec::new(), passed: 0, given: 0, line: 1, last_passed: 0 }
    }

    pub fn waiting(&self) -> &[u8] {
        &self.buffer[self.passed..]
    }

    pub fn pass(&mut self, length: usize) {
        for &byte in &self.buffer[self.passed..][..length] {
            self.line += u64::from(byte == b'\r' || (byte == b'\n' && self.last_passed != b'\r'));
            self.last_passed = byte;
        }
        self.passed += length;
        self.given = self.given.max(self.passed);
    }

    /// How many bytes there are up to and including the one that `is_last`, or else up to the end.
    pub fn find(&mut self, mut is_last: impl FnMut(&u8) -> bool) -> io::Result<usize> {
        let mut searched = 0;
        loop {
            if let Some(at) = self.waiting()[searched..].iter().position(&mut is_last) {
                return Ok(searched + at + 1);
            }
            searched = self.waiting().len();
            if self.fill()? == 0 {
                return Ok(searched);
            }
        }
    }

    fn fill(&mut self) -> io::Result<usize> {
        if self.waiting().len() > MAX_RECORD_BYTES {
            return Err(invalid(self.line, "the row doesn't end; a closing quote may be missing"));
        }
        self.buffer.drain(..self.passed);
        self.given -= std::mem::take(&mut self.passed);
        let mut piece = [0; READ_BYTES];
        let length = loop {
            match self.input.read(&mut piece) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => break result?,
            }
        };
        if length == 0 {
            // A terminal reports its end only once.
            self.input = Box::new(io::empty());
        }
        self.buffer.extend_from_slice(&piece[..length]);
        Ok(length)
    }
}

impl Read for Lines {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.given == self.buffer.len() {
            self.fill()?;
        }
        let length = (&self.buffer[self.given..]).read(out)?;
        self.given += length;
        Ok(length)
    }
}
