//! An identity provider on loopback, for tests. It serves its discovery document and its keys over
//! plain HTTP, and signs whatever a test asks for.

mod keys;
mod server;

use std::{
    io,
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use parking_lot::Mutex;
use serde_json::{Value, json};

pub use self::keys::{Algorithm, Key};
use self::server::{Server, State};

/// The issuer's name in [`Issuer::setting`].
pub const NAME: &str = "test";

/// The audience of its tokens.
pub const AUDIENCE: &str = "quorate-test";

/// A running provider. It stops when it is dropped.
pub struct Issuer {
    server: Server,
    state: Arc<Mutex<State>>,
}

impl Issuer {
    /// Starts one on a free port, with a new key for ES256.
    ///
    /// # Errors
    /// It can't listen.
    pub fn start() -> io::Result<Self> {
        let state = State { keys: vec![Key::new(Algorithm::Es256)], is_down: false, fetches: 0 };
        let state = Arc::new(Mutex::new(state));
        Ok(Self { server: Server::start(state.clone())?, state })
    }

    /// Its claim `iss`.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.server.url
    }

    /// The value of a node's `auth.issuers`, in TOML. Nodes look up `sub` and then `groups`, and accept a token for
    /// `clock_skew_s` after it has expired.
    #[must_use]
    pub fn setting(&self, clock_skew_s: u64) -> String {
        format!(
            "[{{ name = \"{NAME}\", url = \"{}\", audience = \"{AUDIENCE}\", \
             claims = [\"sub\", \"groups\"], clock_skew_s = {clock_skew_s} }}]",
            self.url()
        )
    }

    /// The claims of a valid token. Its lifetime is rounded up to a whole second.
    #[must_use]
    pub fn claims(&self, subject: &str, lifetime: Duration) -> Value {
        let now = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is past 1970");
        json!({
            "iss": self.url(),
            "aud": AUDIENCE,
            "sub": subject,
            "iat": now.as_secs(),
            "exp": (now + lifetime).as_secs() + 1,
        })
    }

    /// Signs any claims with its newest key.
    #[must_use]
    pub fn sign(&self, claims: &Value) -> String {
        self.state.lock().keys.last().expect("an issuer has a key").sign(claims)
    }

    /// A valid token.
    #[must_use]
    pub fn token(&self, subject: &str, lifetime: Duration) -> String {
        self.sign(&self.claims(subject, lifetime))
    }

    /// Replaces a file with a valid token at once, as the kubelet does.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn write_token(&self, file: &Path, subject: &str, lifetime: Duration) -> io::Result<()> {
        use std::{io::Write as _, os::unix::fs::OpenOptionsExt as _};
        let next = file.with_extension("next");
        let mut options = std::fs::File::options();
        let mut out = options.write(true).create(true).truncate(true).mode(0o600).open(&next)?;
        out.write_all(self.token(subject, lifetime).as_bytes())?;
        std::fs::rename(next, file)
    }

    /// Publishes a new key next to the others, and signs with it from then on.
    pub fn rotate(&self, algorithm: Algorithm) -> Key {
        let key = Key::new(algorithm);
        self.state.lock().keys.push(key.clone());
        key
    }

    /// Stops publishing all keys but the newest.
    pub fn withdraw_old_keys(&self) {
        let keys = &mut self.state.lock().keys;
        keys.drain(..keys.len() - 1);
    }

    /// The published keys, as a JWK set.
    #[must_use]
    pub fn key_set(&self) -> String {
        self.state.lock().key_set().to_string()
    }

    /// While it is down, it closes each connection without an answer. It still signs.
    pub fn set_down(&self, is_down: bool) {
        self.state.lock().is_down = is_down;
    }

    /// How often it has served its keys.
    #[must_use]
    pub fn fetches(&self) -> u64 {
        self.state.lock().fetches
    }
}
