//! A gateway for a test, and a minimal HTTP client for it. Every answer is compared with the
//! description of the interface.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    process::{Child, Command},
    sync::OnceLock,
    time::{Duration, Instant},
};

use quorate_local::Ports;
use serde_json::Value;

use super::description::Description;
use crate::cluster::{Cluster, Guard, TIMEOUT, text};

/// `quorate gateway`, which is killed when this is dropped.
pub struct Gateway {
    /// Its address, without `http://`.
    pub address: String,
    process: Guard,
    description: OnceLock<Description>,
    _ports: Ports,
}

/// What the gateway answered.
#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    /// The names are lower case.
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Answer {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|why| panic!("{why}: {self:?}"))
    }

    /// The document, if the answer has this status.
    #[track_caller]
    pub fn with(self, status: u16) -> Value {
        assert_eq!(self.status, status, "{}", String::from_utf8_lossy(&self.body));
        if self.body.is_empty() { Value::Null } else { self.json() }
    }
}

impl Gateway {
    /// Starts one for a cluster.
    pub fn start(cluster: &Cluster, options: &[&str]) -> Self {
        Self::run(|words| cluster.command(words), options)
    }

    /// The same, with another way to make the command of these words.
    pub fn run(command: impl FnOnce(&[&str]) -> Command, options: &[&str]) -> Self {
        let ports = Ports::reserve(1).expect("a free port");
        let address = format!("127.0.0.1:{}", ports.first());
        let words = [&["gateway", "--listen", &address], options].concat();
        let mut process = Guard(command(&words).spawn().expect("quorate runs"));
        let mut line = String::new();
        let output = process.0.stdout.as_mut().expect("a pipe");
        BufReader::new(output).read_line(&mut line).expect("text");
        assert_eq!(
            line,
            format!("listening on http://{address}\n"),
            "{:?}",
            ending(&mut process.0)
        );
        Self { address, process, description: OnceLock::new(), _ports: ports }
    }

    fn description(&self) -> &Description {
        self.description.get_or_init(|| Description(self.get("/openapi.json").with(200)))
    }

    /// Sends a request and returns the answer, which must be as described.
    #[track_caller]
    pub fn send(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Answer {
        let answer = self.exchange(method, path, headers, body);
        if path != "/openapi.json" {
            self.description().check(method, path, &answer);
        }
        answer
    }

    /// Asks as a browser does before some requests. The description has no such requests.
    pub fn preflight(&self, path: &str, headers: &[(&str, &str)]) -> Answer {
        self.exchange("OPTIONS", path, headers, b"")
    }

    fn exchange(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Answer {
        let mut stream = self.connect();
        let mut head = format!("{method} {path} HTTP/1.1\r\nconnection: close\r\n");
        if !headers.iter().any(|(name, _)| *name == "host") {
            head += &format!("host: {}\r\n", self.address);
        }
        for (name, value) in headers {
            head += &format!("{name}: {value}\r\n");
        }
        if !body.is_empty() || method == "POST" {
            head += &format!("content-length: {}\r\n", body.len());
        }
        stream.write_all(format!("{head}\r\n").as_bytes()).expect("it takes a request");
        stream.write_all(body).expect("it takes the whole body, whatever it answers");
        let mut reader = BufReader::new(stream);
        let (status, headers) = read_head(&mut reader);
        let mut body = Vec::new();
        reader.read_to_end(&mut body).expect("the answer ends");
        Answer { status, headers, body }
    }

    pub fn process_id(&self) -> u32 {
        self.process.0.id()
    }

    pub fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(&self.address).expect("it listens");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a time");
        stream
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> Answer {
        self.send("GET", path, &[], b"")
    }

    #[track_caller]
    pub fn post(&self, log: &str, kind: &str, body: impl AsRef<[u8]>) -> Answer {
        self.append(log, kind, &[], body)
    }

    /// Appends lines.
    #[track_caller]
    pub fn append(
        &self,
        log: &str,
        kind: &str,
        headers: &[(&str, &str)],
        body: impl AsRef<[u8]>,
    ) -> Answer {
        let headers = [headers, &[("content-type", kind)]].concat();
        self.send("POST", &format!("/v1/logs/{log}/records"), &headers, body.as_ref())
    }

    /// The values of all records, which must be text.
    #[track_caller]
    pub fn values(&self, log: &str) -> Vec<String> {
        let records = self.get(&format!("/v1/logs/{log}/records?partition=0")).with(200);
        let records = records.as_array().expect("an array").iter();
        records.map(|record| record["value"].as_str().expect("text").to_owned()).collect()
    }

    /// Follows a log.
    pub fn tail(&self, path: &str, last_id: Option<&str>) -> Events {
        let mut stream = self.connect();
        // With this version, the stream is not divided into chunks.
        let id = last_id.map(|id| format!("last-event-id: {id}\r\n")).unwrap_or_default();
        let head = format!("GET {path} HTTP/1.0\r\nhost: {}\r\n{id}\r\n", self.address);
        stream.write_all(head.as_bytes()).expect("it takes a request");
        let mut reader = BufReader::new(stream);
        let (status, headers) = read_head(&mut reader);
        self.description().check("GET", path, &Answer { status, headers, body: Vec::new() });
        Events { status, reader }
    }

    /// Sends SIGTERM and returns the exit code.
    pub fn end(mut self) -> Option<i32> {
        let pid = self.process.0.id().to_string();
        assert!(Command::new("kill").arg(pid).status().expect("kill runs").success());
        self.process.0.wait().expect("it ends").code()
    }
}

/// What a process that should run wrote to stderr.
fn ending(process: &mut Child) -> String {
    let _ = process.kill();
    let mut message = Vec::new();
    let _ = process.stderr.as_mut().expect("a pipe").read_to_end(&mut message);
    text(&message)
}

fn read_head(reader: &mut BufReader<TcpStream>) -> (u16, Vec<(String, String)>) {
    let mut line = || {
        let mut line = String::new();
        reader.read_line(&mut line).expect("an answer");
        line.trim_end().to_owned()
    };
    let first = line();
    let status = first.split(' ').nth(1).and_then(|code| code.parse().ok());
    let mut headers = Vec::new();
    while let Some((name, value)) = line().split_once(':') {
        headers.push((name.to_lowercase(), value.trim().to_owned()));
    }
    (status.unwrap_or_else(|| panic!("not an answer: {first:?}")), headers)
}

/// A server-sent event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Event {
    pub name: String,
    pub id: String,
    pub data: String,
}

impl Event {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.data).expect("JSON")
    }
}

/// A stream of events.
pub struct Events {
    pub status: u16,
    reader: BufReader<TcpStream>,
}

impl Events {
    /// The events until the timeout. States keep coming when nothing else does.
    pub fn in_time(&mut self) -> impl Iterator<Item = Event> {
        let end = Instant::now() + TIMEOUT;
        self.by_ref().take_while(move |_| Instant::now() < end)
    }

    pub fn without_states(&mut self) -> impl Iterator<Item = Event> {
        self.in_time().filter(|event| event.name != "state")
    }

    /// The value of the next record, and the id of its event.
    pub fn record(&mut self) -> (String, String) {
        let event = self.in_time().find(|event| event.name.is_empty()).expect("a record");
        (event.json()["value"].as_str().expect("text").to_owned(), event.id)
    }

    /// Sets how long to wait for an event.
    pub fn set_timeout(&self, time: Duration) {
        self.reader.get_ref().set_read_timeout(Some(time)).expect("a time");
    }
}

impl Iterator for Events {
    type Item = Event;

    fn next(&mut self) -> Option<Event> {
        let mut event = Event::default();
        loop {
            let mut line = String::new();
            if self.reader.read_line(&mut line).ok()? == 0 {
                return None;
            }
            match line.trim_end().split_once(": ") {
                Some(("event", name)) => event.name = name.to_owned(),
                Some(("id", id)) => event.id = id.to_owned(),
                Some(("data", data)) => event.data = data.to_owned(),
                _ if line == "\n" => return Some(event),
                _ => panic!("not a line of an event: {line:?}"),
            }
        }
    }
}
