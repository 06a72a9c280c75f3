//! An S3 server in memory, which knows one access key at a time and can hang.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::Arc,
    thread,
};

use parking_lot::Mutex;

/// The location of an archive in it.
pub const URL: &str = "s3://b/p";

pub struct Bucket {
    pub endpoint: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Vec<u8>>,
    key: String,
    hangs: bool,
}

struct Request {
    method: String,
    /// The object's name, or nothing for the bucket.
    object: String,
    query: String,
    /// With names in lower case.
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

struct Answer {
    status: u16,
    headers: String,
    body: Vec<u8>,
}

impl Answer {
    fn of(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self { status, headers: String::new(), body: body.into() }
    }

    fn error(status: u16, code: &str) -> Self {
        Self::of(status, format!("<Error><Code>{code}</Code></Error>"))
    }
}

/// The content of a file with the access key `key`.
pub fn keys(key: &str) -> String {
    format!("[default]\naws_access_key_id = {key}\naws_secret_access_key = secret-of-{key}\n")
}

impl Bucket {
    pub fn start(key: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
        let state = Arc::new(Mutex::new(State { key: key.to_owned(), ..State::default() }));
        let shared = state.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = shared.clone();
                // It fails if the client has given up the request.
                thread::spawn(move || serve(&stream, &state).ok());
            }
        });
        Self { endpoint, state }
    }

    /// Revokes the earlier key.
    pub fn accept_only(&self, key: &str) {
        self.state.lock().key = key.to_owned();
    }

    /// Whether it takes requests without ever answering them.
    pub fn set_hanging(&self, hangs: bool) {
        self.state.lock().hangs = hangs;
    }
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let request = read_request(stream)?;
    if state.lock().hangs {
        return io::copy(&mut stream, &mut io::sink()).map(drop);
    }
    let Answer { status, headers, body } = state.lock().answer(&request);
    write!(
        stream,
        "HTTP/1.1 {status} \r\nconnection: close\r\netag: \"1\"\r\n\
         last-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\ncontent-length: {}\r\n{headers}\r\n",
        body.len()
    )?;
    if request.method == "HEAD" { Ok(()) } else { stream.write_all(&body) }
}

fn read_request(stream: &TcpStream) -> io::Result<Request> {
    let mut reader = BufReader::new(stream);
    let mut head = String::new();
    while reader.read_line(&mut head)? > "\r\n".len() {}
    let mut words = head.split(' ');
    let method = words.next().unwrap_or_default().to_owned();
    let target = words.next().ok_or(io::ErrorKind::UnexpectedEof)?;
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let headers = head.lines().skip(1).filter_map(|line| line.split_once(": "));
    let headers: BTreeMap<String, String> =
        headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
    let length = headers.get("content-length").map_or(0, |text| text.parse().expect("a number"));
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    let object = path.strip_prefix("/b/").unwrap_or_default().to_owned();
    Ok(Request { method, object, query: query.replace("%2F", "/"), headers, body })
}

impl State {
    fn answer(&mut self, request: &Request) -> Answer {
        if !request.headers["authorization"].contains(&format!("Credential={}/", self.key)) {
            return Answer::error(403, "InvalidAccessKeyId");
        }
        let exists = self.objects.contains_key(&request.object);
        match request.method.as_str() {
            "GET" if request.object.is_empty() => self.list(&request.query),
            "GET" | "HEAD" if exists => self.read(request),
            "GET" | "HEAD" => Answer::error(404, "NoSuchKey"),
            "PUT" if exists && request.headers.contains_key("if-none-match") => {
                Answer::error(412, "PreconditionFailed")
            }
            "PUT" => {
                self.objects.insert(request.object.clone(), request.body.clone());
                Answer::of(200, "")
            }
            "DELETE" => {
                self.objects.remove(&request.object);
                Answer::of(204, "")
            }
            _ => Answer::error(501, "NotImplemented"),
        }
    }

    fn read(&self, request: &Request) -> Answer {
        let object = &self.objects[&request.object];
        let Some(range) = request.headers.get("range") else {
            return Answer::of(200, object.clone());
        };
        let (first, last) = range.trim_start_matches("bytes=").split_once('-').expect("a range");
        let first: usize = first.parse().expect("a number");
        if first >= object.len() {
            return Answer::error(416, "InvalidRange");
        }
        let last = last.parse().unwrap_or(usize::MAX).min(object.len() - 1);
        let headers = format!("content-range: bytes {first}-{last}/{}\r\n", object.len());
        Answer { headers, ..Answer::of(206, &object[first..=last]) }
    }

    fn list(&self, query: &str) -> Answer {
        let parameter = |name| query.split('&').find_map(|pair| pair.strip_prefix(name));
        let prefix = parameter("prefix=").unwrap_or_default();
        let after = parameter("start-after=").unwrap_or_default();
        let mut contents = String::new();
        let mut folders = BTreeSet::new();
        for (name, object) in self.objects.iter().filter(|(name, _)| name.as_str() > after) {
            let Some(rest) = name.strip_prefix(prefix) else { continue };
            if let Some((folder, _)) = parameter("delimiter=").and(rest.split_once('/')) {
                folders.insert(format!(
                    "<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>"
                ));
                continue;
            }
            contents += &format!(
                "<Contents><Key>{name}</Key><Size>{}</Size>\
                 <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                object.len()
            );
        }
        let folders: String = folders.into_iter().collect();
        Answer::of(200, format!("<ListBucketResult>{contents}{folders}</ListBucketResult>"))
    }
}
