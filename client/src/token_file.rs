//! A file with a token, which another program renews.

use std::{
    fmt, fs,
    path::{Path, PathBuf},
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use tonic::codegen::http::HeaderValue;

use crate::{
    access::AccessToken,
    errors::{Error, Result},
    runtime::{self, Instant},
};

/// Holds the longest token, also in UTF-16. A wrong path may name a file of any size.
const MAX_FILE_BYTES: u64 = 32 << 10;

const _: () = assert!(MAX_FILE_BYTES > 2 * AccessToken::MAX_JWT_BYTES as u64);

/// It is opened by its path for each read, so it may be replaced through a symbolic link, as Kubernetes does. A token
/// stays in use until the file has another one, because a read may catch the writer in the middle of its work.
pub(crate) struct TokenFile {
    path: PathBuf,
    state: Mutex<State>,
}

struct State {
    header: HeaderValue,
    read_at: Instant,
    /// Why the last read has found no token.
    problem: Option<Error>,
}

impl TokenFile {
    pub(crate) fn open(path: &Path) -> Result<Self> {
        let state = State { header: read(path)?, read_at: runtime::now(), problem: None };
        Ok(Self { path: path.to_owned(), state: Mutex::new(state) })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while holding it")
    }

    /// The header for the token, by a read that is at most `age` old.
    pub(crate) fn current(&self, age: Duration) -> HeaderValue {
        let mut state = self.state();
        if state.read_at.elapsed() >= age {
            state.read_at = runtime::now();
            state.problem = read(&self.path).map(|header| state.header = header).err();
        }
        state.header.clone()
    }

    /// Why the token in use is not from the last read.
    pub(crate) fn problem(&self) -> Option<Error> {
        self.state().problem.clone()
    }
}

fn read(path: &Path) -> Result<HeaderValue> {
    let unusable = |why: &dyn fmt::Display| {
        Error::invalid(format!("the file with the token, {}, can't be used: {why}", path.display()))
    };
    let size = fs::metadata(path).map_err(|why| unusable(&why))?.len();
    if size > MAX_FILE_BYTES {
        let limit = AccessToken::MAX_JWT_BYTES;
        return Err(unusable(&format!("it has {size} bytes, and a token has at most {limit}")));
    }
    let text = quorate_tls::material::plain_text(path).map_err(|why| unusable(&why))?;
    header(&text).map_err(|why| unusable(&why.message()))
}

/// The value of the header `authorization`.
pub(crate) fn header(token: &str) -> Result<HeaderValue> {
    let token: AccessToken = token.parse()?;
    let text = format!("Bearer {}", token.secret());
    let mut header = HeaderValue::from_str(&text).expect("a token has no special characters");
    header.set_sensitive(true);
    Ok(header)
}
