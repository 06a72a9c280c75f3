//! The SDK's transport over the world's network, for runners, the operator and the outbox. Each call has a connection
//! of its own, and reaches the server's own services.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{
    StreamExt,
    channel::mpsc::{self, UnboundedReceiver as Arriving},
    future::{self, AbortHandle, Abortable},
    stream::{self, BoxStream},
};
use quorate_client::{Answers, Client, Endpoint, Error, Result, Transport};
use quorate_proto::{
    admin::v1::admin_service_server::AdminService,
    copy::v1::copy_service_server::CopyService,
    rpc::{AnyAnswer, AnyRequest, Method, Requests},
    v1::log_service_server::LogService,
};
use quorate_raft_node::{
    api::{admin::Admin, copy::Copies, service::Logs},
    runtime,
};
use tonic::{Request, Status};

use crate::{
    cluster, host,
    node::{self, Node},
    rpc,
    world::{self, ConnId, HostId},
};

/// A client of a site, for the program on `me`.
pub(super) fn client(me: HostId, site: u64) -> Client {
    let endpoints = cluster::at_site(site).into_iter().map(|id| node::address(id).client);
    let builder = Client::builder().endpoints(endpoints).transport(Arc::new(Network { me }));
    // Faults last for about a second.
    builder.request_timeout(Duration::from_secs(2)).build().expect("the addresses are valid")
}

struct Network {
    me: HostId,
}

/// The caller's end of a connection. What it has sent may still arrive after it is dropped.
struct Caller(ConnId, HostId);

impl Drop for Caller {
    fn drop(&mut self) {
        let conn = self.0;
        world::send(conn, self.1, move || world::close(conn));
    }
}

type Served<A> = std::result::Result<BoxStream<'static, std::result::Result<A, Status>>, Status>;

fn logs(node: &Node) -> Arc<Logs> {
    node.logs.clone()
}

fn copies(node: &Node) -> Arc<Copies> {
    Arc::new(Copies { context: node.logs.context.clone() })
}

fn admins(node: &Node) -> Arc<Admin> {
    node.admin.clone()
}

impl Network {
    /// Carries requests to `serve` on a node, and its answers back. `write`: the call may change something.
    fn exchange<S, Q, A, Fut>(
        &self,
        (to, write): (&Endpoint, bool),
        mut requests: BoxStream<'static, Q>,
        service: fn(&Node) -> Arc<S>,
        serve: impl FnOnce(Arc<S>, Arriving<Q>) -> Fut + 'static,
    ) -> Answers<A>
    where
        S: 'static,
        Q: Send + 'static,
        A: Send + 'static,
        Fut: Future<Output = Served<A>> + Send + 'static,
    {
        let me = self.me;
        let (host, _port) = to.as_str().rsplit_once(':').expect("an address has a port");
        let id = host.trim_start_matches("http://n").parse().expect("a node's address");
        let conn = world::open(me, id);
        let ((request, arriving), (answer, answers)) = (mpsc::unbounded(), mpsc::unbounded());
        let (broken, (abort, aborted)) = (answer.clone(), AbortHandle::new_pair());
        world::on_break(conn, me, move || {
            pass(&broken, Some(Err(Status::unavailable("the connection broke"))));
            pass(&broken, None);
        });
        world::on_break(conn, id, move || abort.abort());
        world::send(conn, me, move || {
            let Some(node) = cluster::node(id) else { return world::close(conn) };
            let served = serve(service(&node), arriving);
            let serving = async move {
                let refused = |status| stream::iter([Err(status)]).boxed();
                carry(conn, id, &mut served.await.unwrap_or_else(refused), answer).await;
            };
            host::spawn(id, async move {
                // As with HTTP/2, a call ends with its connection.
                let _ = Abortable::new(serving, aborted).await;
            });
        });
        runtime::spawn(async move { carry(conn, me, &mut requests, request).await });
        let caller = Caller(conn, me);
        let typed = answers.map(move |answer| {
            let _held = &caller;
            answer.map_err(|status| Error::from_status(&status, write))
        });
        typed.boxed()
    }
}

/// Passes a message on, or the end of its stream.
fn pass<T>(to: &mpsc::UnboundedSender<T>, message: Option<T>) {
    match message {
        // The receiver may have given up.
        Some(message) => drop(to.unbounded_send(message)),
        None => to.close_channel(),
    }
}

/// Sends the messages of a stream from one end of a connection to the other.
async fn carry<T: Send + 'static>(
    conn: ConnId,
    from: HostId,
    messages: &mut BoxStream<'static, T>,
    to: mpsc::UnboundedSender<T>,
) {
    loop {
        let (message, to) = (messages.next().await, to.clone());
        let last = message.is_none();
        world::trace(format_args!("n{from} sends on {conn}"));
        world::send(conn, from, move || pass(&to, message));
        if last {
            return;
        }
    }
}

fn unsupported(method: &Method) -> Error {
    Error::from_status(&Status::unimplemented(format!("{} is not simulated", method.name)), false)
}

macro_rules! transport {
    (
        calls { $($call:ident => $service:ident.$handler:ident;)+ }
        streams { $($stream:ident => $streamed:ident.$stream_handler:ident;)+ }
    ) => {
        #[async_trait]
        impl Transport for Network {
            async fn call_any(&self, to: &Endpoint, body: AnyRequest, limit: Duration) -> Result<AnyAnswer> {
                let method = body.method();
                let none = stream::empty::<()>().boxed();
                let mut answers = match body {
                    $(AnyRequest::$call(body) => {
                        let mut request = Request::new(body);
                        request.set_timeout(limit);
                        self.exchange((to, method.is_write()), none, $service, |at, _| async move {
                            let answer = at.$handler(request).await?.into_inner();
                            Ok(stream::once(future::ok(AnyAnswer::from(answer))).boxed())
                        })
                    })+
                    _ => return Err(unsupported(method)),
                };
                let answer = runtime::timeout(limit, answers.next()).await.ok().flatten();
                let late = Status::deadline_exceeded("no answer");
                answer.unwrap_or_else(|| Err(Error::from_status(&late, method.is_write())))
            }

            async fn stream_any(&self, to: &Endpoint, requests: Requests, _: Duration) -> Result<Answers<AnyAnswer>> {
                let method = requests.method();
                $(if method.name == stringify!($stream) {
                    let requests = requests.map(|request| match request {
                        AnyRequest::$stream(request) => request,
                        _ => unreachable!("a stream has the requests of one RPC"),
                    });
                    let call = (to, method.is_write());
                    return Ok(self.exchange(call, requests.boxed(), $streamed, |at, requests| async move {
                        let answers = at.$stream_handler(Request::new(rpc::streaming(requests))).await?;
                        Ok(answers.into_inner().map(|answer| answer.map(AnyAnswer::from)).boxed())
                    }));
                })+
                Err(unsupported(method))
            }
        }
    };
}

transport! {
    calls {
        CreateLog => logs.create_log;
        DescribeLog => logs.describe_log;
        ListLogs => logs.list_logs;
        EndProducer => logs.end_producer;
        Append => logs.append;
        AppendMulti => logs.append_multi;
        Claim => logs.claim;
        Acknowledge => logs.acknowledge;
        DescribeCursors => logs.describe_cursors;
        ListCursors => logs.list_cursors;
        SetCursor => logs.set_cursor;
        ChangeLink => copies.change_link;
        ListLinks => copies.list_links;
        ListForks => copies.list_forks;
        Prove => copies.prove;
        ListRevocations => copies.list_revocations;
        CarryRevocations => copies.carry_revocations;
        Status => admins.status;
    }
    streams {
        AppendStream => logs.append_stream;
        Export => copies.export;
        Copy => copies.copy;
    }
}
