//! Runs a cluster for a test or a benchmark in another language. It is in no package.
//!
//! [`options`] describes the cluster, and [`servers`] answers the requests in [`USAGE`]. The
//! protocol is plain text, so that a suite can build this program with few dependencies.

mod options;
mod servers;

use std::{
    io::{self, Write as _},
    process::ExitCode,
};

use tokio::sync::{mpsc, oneshot};

use self::{options::Options, servers::Servers};

const USAGE: &str = "\
Usage: quorate-launcher PROGRAMS FOLDER [OPTION...]

Writes node1.toml, node2.toml and so on into FOLDER, and then answers requests on standard input.
When the input ends, as it does if the caller dies, all servers are killed. PROGRAMS is the folder
with quorate and quorate-node. A server runs in FOLDER, and its output goes to NAME.log there.

Options:
  --nodes N          the number of nodes, 0 to 9 [3]
  --cluster-id UUID  the cluster's id [a fixed one]
  --base-port PORT   use the 30 ports from PORT, the first ones for clients [free ports]
  --proxied          advertise other ports to clients, on which the caller runs proxies
  --small-files      use less disk space than the default settings
  --set KEY=VALUE    a setting of all nodes, in which {id} is the node's id; may be repeated

A request is a line of words that are separated by tabs. Its answer is such a line too: `ok` and
the results, or `error` and the lines of a message. The nodes are named node1, node2 and so on.
  endpoints                 the addresses at which the nodes listen for clients
  advertised                the addresses that they give to clients
  add NAME PROGRAM WORD...  define another server, such as a gateway
  start NAME                start a server, unless it runs
  ready NAME                wait until a node is ready, or another server prints `listening`
  signal NAME NUMBER        send it a signal, if it runs
  wait NAME                 wait until it has exited
  leader                    wait until a node leads all groups, and give its id

Example:
  (printf 'start\\tnode1\\nendpoints\\n'; cat) | quorate-launcher target/release .run/one --nodes 1
";

// The kernel kills a server when the thread that started it exits, so this thread starts them all.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments.iter().any(|word| word == "--help" || word == "-h") {
        print!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    let options = match Options::parse(&arguments) {
        Ok(options) => options,
        Err(error) => {
            eprintln!("quorate-launcher: {error}; see --help");
            return ExitCode::from(2);
        }
    };
    if let Err(error) = run(options).await {
        eprintln!("quorate-launcher: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run(options: Options) -> io::Result<()> {
    let mut servers = Servers::configure(options)?;
    let (request_sender, requests) = mpsc::unbounded_channel();
    let (end_sender, end_of_input) = oneshot::channel::<()>();
    // The input is also read during a request, so that the caller's death interrupts a long wait.
    std::thread::spawn(move || {
        for line in io::stdin().lines() {
            if request_sender.send(line).is_err() {
                break;
            }
        }
        drop(end_sender);
    });
    tokio::select! {
        biased;
        result = serve(&mut servers, requests) => result,
        _ = end_of_input => Ok(()),
    }
}

async fn serve(
    servers: &mut Servers,
    mut requests: mpsc::UnboundedReceiver<io::Result<String>>,
) -> io::Result<()> {
    while let Some(line) = requests.recv().await.transpose()? {
        let request: Vec<&str> = line.split('\t').collect();
        let answer = match servers.answer(&request).await {
            Ok(results) => [vec!["ok".to_owned()], results].concat().join("\t"),
            Err(error) => format!("error\t{}: {error}", request.join(" ")),
        };
        writeln!(io::stdout(), "{}", answer.replace(['\n', '\r'], "\t"))?;
    }
    Ok(())
}
