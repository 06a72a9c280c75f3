//! The only port of a salvaged node, and the profile with which `quorate` reaches it.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use futures::TryStreamExt;
use quorate_proto::{
    copy::v1::copy_service_server::CopyServiceServer, v1::log_service_server::LogServiceServer,
};
use tokio::net::TcpListener;
use toml::Value;
use tonic::service::Routes;

use super::args::Address;
use crate::{
    api::{
        context::Context, copy::Copies, entrance::EntranceLayer, read::Verbatim, salvage,
        service::Logs,
    },
    config::Config,
    connections::{
        Acceptor, ClientConnection, Protocol,
        descriptors::{self, Shares},
        secure::PortSecurity,
    },
    node::serve::{MAX_RESPONSE_BYTES, client_server},
    observe::exit::{ExitCode, Fatal},
};

/// The default port is this much above the one for clients. Those for peers and HTTP are usually 100 and 200 above.
const ABOVE_CLIENT_PORT: u16 = 300;

const LOOPBACK: &str = "127.0.0.1";

/// A port that accepts connections.
pub(super) struct Port {
    listener: TcpListener,
    /// Where clients call it, with the scheme.
    pub endpoint: String,
}

impl Port {
    /// Listens on the `given` address, or on the default one. SDKs send a token without TLS only to their own machine.
    pub(super) async fn open(
        config: &Config,
        given: Option<&Address>,
        needs_token: bool,
    ) -> Result<Self, Fatal> {
        let parse = |text| Address::parse(text).expect("invariant: the configuration is checked");
        let (usual, advertised) = (parse(&config.listen.client), parse(config.advertise_client()));
        let has_tls = config.tls.certificate.is_some();
        let (default_host, reached_at) = match needs_token && !has_tls {
            true => (LOOPBACK, LOOPBACK),
            false => (&*usual.host, &*advertised.host),
        };
        let (host, port) = match given {
            Some(Address { port, .. }) if *port == usual.port => {
                let why = format!(
                    "--listen: port {port} is that of listen.client. The cluster's clients would \
                     take the salvaged node for a member; choose another port"
                );
                return Err(Fatal::new(ExitCode::Config, why));
            }
            Some(given) => (&*given.host, given.port),
            None => (default_host, usual.port.checked_add(ABOVE_CLIENT_PORT).unwrap_or(0)),
        };
        let failed = |error: io::Error| {
            let in_use = error.kind() == io::ErrorKind::AddrInUse;
            let why =
                format!("can't listen on {host}:{port}: {error}. Choose another with --listen");
            Fatal::new(if in_use { ExitCode::NotYet } else { ExitCode::Config }, why)
        };
        let socket = crate::listen::bind(&format!("{host}:{port}")).await.map_err(failed)?;
        let listener = socket.listen(quorate_tls::net::listen::BACKLOG).map_err(failed)?;
        let bound = listener.local_addr().map_err(failed)?;
        let host = if given.is_none() || bound.ip().is_unspecified() { reached_at } else { host };
        let scheme = if has_tls { "https" } else { "http" };
        Ok(Self { listener, endpoint: format!("{scheme}://{host}:{}", bound.port()) })
    }

    /// Writes a profile and its files into the new directory `dir`, which can be copied to another machine.
    pub(super) fn write_profile(
        &self,
        dir: &Path,
        authority: Option<&[u8]>,
        token: Option<&str>,
    ) -> io::Result<PathBuf> {
        let write = |name: &str, bytes: &[u8]| {
            let path = dir.join(name);
            let mut file =
                OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
            file.write_all(bytes).map(|()| path)
        };
        fs::create_dir(dir)?;
        let mut profile = format!("endpoints = [{}]\n", Value::from(self.endpoint.as_str()));
        let files =
            [("ca", "ca.pem", authority), ("token_file", "token", token.map(str::as_bytes))];
        for (key, name, bytes) in files {
            if let Some(bytes) = bytes {
                write(name, bytes)?;
                profile += &format!("{key} = \"{name}\"\n");
            }
        }
        write("profile.toml", profile.as_bytes())
    }

    /// Serves clients until the listener fails.
    pub(super) async fn serve(
        self,
        config: &Config,
        security: PortSecurity,
        context: Arc<Context>,
    ) -> Fatal {
        let max_request = config.limits.max_request_bytes();
        let logs = LogServiceServer::new(Logs { context: context.clone() })
            .max_decoding_message_size(max_request)
            .max_encoding_message_size(MAX_RESPONSE_BYTES);
        let entrance = EntranceLayer { context: context.clone(), max_request_bytes: max_request };
        let copies = CopyServiceServer::new(Copies { context })
            .max_decoding_message_size(max_request)
            .max_encoding_message_size(MAX_RESPONSE_BYTES);
        let refuse =
            async || salvage::needs_a_cluster().into_status().into_http::<axum::body::Body>();
        let routes = Routes::new(Verbatim(logs)).add_service(copies);
        let router = client_server(config)
            .layer(entrance)
            .add_routes(routes.into_axum_router().fallback(refuse).into());
        let limit = Shares::of(descriptors::raise(), config.groups).clients;
        let acceptor = Acceptor::new(self.listener, "client", Protocol::Http2, security, limit);
        let incoming = acceptor.into_stream().map_ok(ClientConnection::new);
        let why = router.serve_with_incoming(incoming).await.err();
        let why = why.map_or("it has stopped".to_owned(), |error| error.to_string());
        Fatal::new(ExitCode::Software, format!("the listener failed: {why}"))
    }
}
