//! A Kafka gateway for a test, and a connection that sends single requests.

use std::{
    collections::VecDeque,
    io::{Read as _, Write as _},
    net::TcpStream,
    time::{Duration, Instant},
};

use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    messages::{
        CreateTopicsRequest, MetadataRequest, RequestHeader, ResponseHeader, TopicName,
        create_topics_request::{CreatableTopic, CreatableTopicConfig},
    },
    protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes},
};
use quorate_local::{Ports, Process};

use crate::cluster::{Cluster, TIMEOUT};

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub fn topic(name: &str) -> TopicName {
    TopicName(text(name))
}

/// `quorate gateway --kafka`, which is killed when this is dropped.
pub struct Gateway {
    pub address: String,
    /// For `kill`, `pause`, `resume`, `signal` and `output`.
    pub process: Process,
    options: Vec<String>,
    _ports: Ports,
}

impl Gateway {
    pub fn start(cluster: &Cluster, options: &[&str]) -> Self {
        let ports = Ports::reserve(1).expect("a free port");
        let address = format!("127.0.0.1:{}", ports.first());
        let process = Process::new(cluster.path(&format!("kafka-{}.log", ports.first())));
        let options = options.iter().map(|option| (*option).to_owned()).collect();
        let mut gateway = Self { address, process, options, _ports: ports };
        gateway.restart(cluster);
        gateway
    }

    /// Starts it at the same address, after its process has ended.
    pub fn restart(&mut self, cluster: &Cluster) {
        let mut command = cluster.command(&["gateway", "--kafka", &self.address]);
        command.args(&self.options);
        self.process.start(command).expect("quorate runs");
        cluster.wait("the gateway to listen", |_| {
            assert!(self.process.is_running(), "{}", self.process.last_lines(10));
            self.process.output().expect("its log").contains("listening for Kafka clients")
        });
    }

    /// Waits until its log has these words. A line may follow the answer that it explains.
    #[track_caller]
    pub fn await_line(&self, words: &str) {
        let began = Instant::now();
        while !self.process.output().expect("its log").contains(words) {
            assert!(began.elapsed() < TIMEOUT, "no {words:?} in {}", self.process.last_lines(10));
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    pub fn connect(&self) -> Connection {
        Connection::to(&self.address)
    }

    /// The ids and ports of the brokers that it reports.
    pub fn brokers(&self) -> Vec<(i32, i32)> {
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        let answer = self.connect().call(9, &request);
        answer.brokers.iter().map(|broker| (broker.node_id.0, broker.port)).collect()
    }
}

pub struct Connection {
    pub stream: TcpStream,
    sent: i32,
    /// The correlation id and the version of each.
    unanswered: VecDeque<(i32, i16)>,
}

impl Connection {
    pub fn to(address: &str) -> Self {
        let stream = TcpStream::connect(address).expect("the gateway listens");
        stream.set_nodelay(true).expect("a socket");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a socket");
        Self { stream, sent: 0, unanswered: VecDeque::new() }
    }

    #[track_caller]
    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.send(version, request);
        self.receive::<R>()
    }

    /// Sends a request without waiting for its answer.
    #[track_caller]
    pub fn send<R: Request>(&mut self, version: i16, request: &R) {
        self.send_unanswered(version, request);
        self.unanswered.push_back((self.sent, version));
    }

    /// Sends a request that gets no answer.
    #[track_caller]
    pub fn send_unanswered<R: Request>(&mut self, version: i16, request: &R) {
        let frame = self.frame(version, request);
        self.stream.write_all(&frame).expect("the connection is open");
    }

    /// The bytes of the next request.
    pub fn frame<R: Request>(&mut self, version: i16, request: &R) -> Vec<u8> {
        self.sent += 1;
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.sent)
            .with_client_id(Some(text("test")));
        let mut body = BytesMut::new();
        header.encode(&mut body, R::header_version(version)).expect("a valid header");
        request.encode(&mut body, version).expect("a valid request");
        [&(body.len() as u32).to_be_bytes(), &body[..]].concat()
    }

    #[track_caller]
    pub fn send_frame(&mut self, body: &[u8]) {
        let frame = [&(body.len() as u32).to_be_bytes(), body].concat();
        self.stream.write_all(&frame).expect("the connection is open");
    }

    /// The answer to the oldest unanswered request, which is an `R`.
    #[track_caller]
    pub fn receive<R: Request>(&mut self) -> R::Response {
        let (correlation_id, version) = self.unanswered.pop_front().expect("a request was sent");
        let mut frame = self.receive_frame().expect("the connection is open");
        let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version));
        assert_eq!(header.expect("a header").correlation_id, correlation_id);
        let answer = R::Response::decode(&mut frame, version).expect("a valid answer");
        assert!(frame.is_empty(), "{} bytes follow the answer", frame.len());
        answer
    }

    /// `None` if the gateway has closed the connection.
    #[track_caller]
    pub fn receive_frame(&mut self) -> Option<Bytes> {
        let mut length = [0; 4];
        if let Err(why) = self.stream.read_exact(&mut length) {
            assert_ne!(why.kind(), std::io::ErrorKind::WouldBlock, "no answer in time");
            return None;
        }
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut frame).expect("a whole frame");
        Some(frame.into())
    }

    #[track_caller]
    pub fn create_topic(&mut self, name: &str, partitions: i32, settings: &[(&str, &str)]) {
        let setting = |(name, value): &(&str, &str)| {
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
        };
        let wanted = CreatableTopic::default()
            .with_name(topic(name))
            .with_num_partitions(partitions)
            .with_replication_factor(-1)
            .with_configs(settings.iter().map(setting).collect());
        let request = CreateTopicsRequest::default().with_topics(vec![wanted]);
        let answer = self.call(5, &request.with_timeout_ms(60_000));
        assert_eq!(answer.topics[0].error_code, 0, "{answer:?}");
    }
}
