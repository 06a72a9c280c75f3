//! Opens the input of `quorate append`.

use std::{
    fs::File,
    io::{self, IsTerminal, Read, Seek},
    os::unix::fs::FileExt,
    path::Path,
};

use super::encoding::Encoding;
use crate::exit::Failure;

/// An opened input.
pub struct Source {
    pub reader: Box<dyn Read + Send>,
    /// Its length, if it is a regular file, which stdin can be too. Only such an input can be read
    /// again from the start.
    pub len: Option<u64>,
    /// Its name in messages.
    pub name: String,
    /// Whether the user types it.
    pub typed: bool,
    /// Whether it is stdin: other programs may have read a part of it, and it can't be opened again.
    pub is_stdin: bool,
    /// The first bytes, if it is a file.
    head: [u8; 2],
}

impl Source {
    /// Its length in UTF-8, if that is known without converting it.
    #[must_use]
    pub fn text_len(&self, encoding: Encoding) -> Option<u64> {
        let is_utf16 = quorate_text::Encoding::for_bom(&self.head).is_some();
        let converted = encoding.converted().is_some() || (is_utf16 && encoding != Encoding::Raw);
        self.len.filter(|_| !converted)
    }
}

/// Opens `path`, or stdin for `-`.
///
/// # Errors
/// It can't be opened, or is a directory.
pub fn open(path: &Path) -> Result<Source, Failure> {
    let (file, name) = if path == Path::new("-") {
        (stdin(), "stdin".to_owned())
    } else {
        (File::open(path), path.display().to_string())
    };
    let failed = |e: &io::Error| Failure::refused(format!("can't read {name}: {e}"));
    let file = file.map_err(|e| failed(&e))?;
    let meta = file.metadata().map_err(|e| failed(&e))?;
    if meta.is_dir() {
        return Err(Failure::refused(format!("{name} is a directory")));
    }
    Ok(Source {
        is_stdin: path == Path::new("-"),
        len: meta.is_file().then_some(meta.len()),
        name,
        typed: file.is_terminal(),
        head: if meta.is_file() { head(&file) } else { [0; 2] },
        reader: Box::new(file),
    })
}

/// The first bytes, without moving the file's position. Only messages depend on them, so errors don't
/// matter.
fn head(mut file: &File) -> [u8; 2] {
    let mut head = [0; 2];
    let read = file.stream_position().and_then(|at| file.read_at(&mut head, at));
    if read.is_ok() { head } else { [0; 2] }
}

/// Stdin without the standard library's buffer: the splitter has its own.
fn stdin() -> io::Result<File> {
    use std::os::fd::AsFd;
    Ok(File::from(io::stdin().as_fd().try_clone_to_owned()?))
}
