//! The command line, and the cluster that it describes.

use std::{
    io,
    ops::RangeInclusive,
    path::{self, PathBuf},
};

use quorate_local::{Builder, Membership, config::Node};

const CLUSTER_ID: &str = "6a5f0c44-93a1-4a5e-9d5a-0a2b3c4d5e6f";
const SMALL_FILES: [&str; 2] = ["log.segment_mb=16", "disk.reserve_mb=0"];
/// With `--base-port`, a node's ports for clients, peers and HTTP are this far apart.
const PORT_STEP: u16 = 10;

pub struct Options {
    pub programs: PathBuf,
    pub folder: PathBuf,
    /// The values of the nodes' `--set`.
    pub settings: Vec<String>,
    nodes: u16,
    cluster_id: String,
    base_port: Option<u16>,
    proxied: bool,
}

impl Options {
    pub fn parse(arguments: &[String]) -> io::Result<Self> {
        let [programs, folder, rest @ ..] = arguments else {
            return Err(io::Error::other("PROGRAMS and FOLDER are required"));
        };
        if programs.starts_with('-') || folder.starts_with('-') {
            return Err(io::Error::other("PROGRAMS and FOLDER come before the options"));
        }
        let mut options = Self {
            programs: path::absolute(programs)?,
            folder: path::absolute(folder)?,
            settings: Vec::new(),
            nodes: 3,
            cluster_id: CLUSTER_ID.to_owned(),
            base_port: None,
            proxied: false,
        };
        let mut words = rest.iter().cloned();
        while let Some(option) = words.next() {
            let missing = || io::Error::other(format!("{option} needs a value"));
            let mut value = || words.next().ok_or_else(missing);
            match option.as_str() {
                "--nodes" => options.nodes = number(&option, &value()?, 0..=PORT_STEP - 1)?,
                "--cluster-id" => options.cluster_id = value()?,
                "--base-port" => {
                    let highest = u16::MAX - 3 * PORT_STEP;
                    options.base_port = Some(number(&option, &value()?, 1..=highest)?);
                }
                "--proxied" => options.proxied = true,
                "--small-files" => options.settings.extend(SMALL_FILES.map(String::from)),
                "--set" => options.settings.push(value()?),
                _ => return Err(io::Error::other(format!("there is no option {option}"))),
            }
        }
        Ok(options)
    }

    /// Describes the cluster, and reserves its ports.
    pub fn cluster(&self) -> io::Result<Builder> {
        let mut cluster = Builder::new(&self.cluster_id, &self.folder);
        for index in 0..self.nodes {
            let ports = match self.base_port {
                Some(base) => [0, 1, 2].map(|steps| base + steps * PORT_STEP + index),
                None => cluster.free_ports()?,
            };
            let mut node = Node::on_loopback(u64::from(index) + 1, ports);
            if self.proxied {
                let [proxy] = cluster.free_ports()?;
                node.advertise_client = format!("127.0.0.1:{proxy}");
            }
            cluster.add(node, Membership::First).program = Some(self.programs.join("quorate-node"));
        }
        Ok(cluster)
    }
}

fn number(option: &str, text: &str, range: RangeInclusive<u16>) -> io::Result<u16> {
    text.parse().ok().filter(|number| range.contains(number)).ok_or_else(|| {
        io::Error::other(format!("{option} takes {} to {}, not {text}", range.start(), range.end()))
    })
}
