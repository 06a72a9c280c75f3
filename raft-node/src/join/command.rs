//! Runs `init`, `join` and `join-token`.

use std::path::{Path, PathBuf};

use quorate_proto::admin::v1::{JoinRequest, JoinResponse, ServiceCertificate};
use quorate_tls::{
    CertificateDer,
    authority::{self, Authority, AuthorityError, Issued, Wanted},
    certificate::Certificate,
    identity::Identity,
    material, pinned,
};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use uuid::Uuid;

use super::{
    Failed, again,
    args::{Command, InitArgs, JoinArgs, NodeArgs, TokenArgs, Validity},
    by_token,
    files::{
        AUTHORITY, AUTHORITY_KEY, CERTIFICATE, CONFIGURATION, Folder, KEY, PROFILE, REVOKED, Setup,
        Unfinished,
    },
    invitations::Invitations,
    ports::Ports,
    services::{self, Installation, Principal, Services, certificates::Requests, principals},
    token::JoinToken,
};
use crate::{
    advice,
    clock::{Clock, SystemClock},
    config::{Config, Node},
    member::host,
    membership::founding,
};

/// The authority lasts as long as the cluster, because a new one has to be distributed to every
/// node and client.
const AUTHORITY_DAYS: u32 = 3650;

/// A node's certificate. Nothing renews it automatically, and a node without a valid one drops out
/// of the cluster.
pub const NODE_DAYS: u32 = 1825;

/// The administrator's certificate, which allows everything.
const ADMINISTRATOR_DAYS: u32 = 365;

/// The first principal.
const ADMINISTRATOR: &str = "root";

/// What a command has done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Done {
    /// For the terminal; whole lines.
    pub output: String,
    /// The configuration of the node that has to run now.
    pub run: Option<PathBuf>,
    /// To be finished when the output was shown.
    pub unfinished: Option<Unfinished>,
    /// To be finished after that, because its node can't be replaced once it has run.
    pub services: Option<Installation>,
}

/// Runs a command.
///
/// # Errors
/// Why it has failed, and what to do.
pub async fn run(command: &Command) -> Result<Done, Failed> {
    let (node, token) = match command {
        Command::Init(args) => (&args.node, None),
        Command::Join(args) => (&args.node, Some(&args.token)),
        Command::JoinToken(args) => return another_token(args),
    };
    let mut principals = Vec::new();
    if let Some(wanted) = &node.services {
        principals = services::check(wanted)?;
        let folder = Folder::choose(None)?;
        if folder.has_node() {
            if let Command::Init(InitArgs { groups: groups @ 2.., .. }) = command
                && *groups != folder.configuration()?.groups
            {
                return Err(Failed::wrong(
                    "--groups doesn't change a cluster that exists: use quorate group split",
                ));
            }
            return again::run(node, token, wanted, &principals).await;
        }
    }
    let requests = Requests::new(&principals)?;
    match command {
        Command::Init(args) => init(args, &requests),
        Command::Join(args) => join(args, &requests).await,
        Command::JoinToken(_) => unreachable!("it sets up no node"),
    }
}

fn runs_here(node: &NodeArgs) -> bool {
    !node.no_start && node.services.is_none()
}

fn installation(node: &NodeArgs, is_first: bool) -> Option<Installation> {
    node.services.clone().map(|services| Installation { services, is_first })
}

pub(super) fn cannot_issue(why: AuthorityError) -> Failed {
    Failed::wrong(format!("can't issue a certificate: {why}"))
}

fn init(args: &InitArgs, requests: &Requests) -> Result<Done, Failed> {
    let folder = Folder::choose(args.node.dir.as_deref())?;
    let ports = Ports::reserve(&args.node.address, args.node.base_port)?;
    let cluster = Uuid::new_v4();
    let made = Authority::create(cluster, AUTHORITY_DAYS).map_err(cannot_issue)?;
    let authority = Authority::open(&made).map_err(cannot_issue)?;
    let issue = |identity, addresses, days| {
        authority.issue(&Wanted { identity, addresses, days }).map_err(cannot_issue)
    };
    let node = Identity::Node { cluster, id: 1 };
    let node = issue(node, vec![host(&args.node.address)], NODE_DAYS)?;
    let administrator = Identity::client(cluster, ADMINISTRATOR).expect("a valid name");
    let administrator = issue(administrator, Vec::new(), ADMINISTRATOR_DAYS)?;
    let issued = requests.sign(&authority, cluster, &host(&args.node.address))?;

    folder.check()?;
    let unfinished = folder.begin()?;
    let authority_key = folder.write(AUTHORITY_KEY, &made.key, true)?;
    folder.write(AUTHORITY, &made.certificate, false)?;
    folder.write(KEY, &node.key, true)?;
    folder.write(CERTIFICATE, &chain(&node.certificate, &made.certificate), false)?;
    let name = |end| format!("client-{ADMINISTRATOR}.{end}");
    let client_key = folder.write(&name("key"), &administrator.key, true)?;
    let client = folder.write(&name("pem"), &administrator.certificate, false)?;
    let profile = folder.profile(&ports.address.client, [&client, &client_key])?;
    let written = requests.store(&folder, &issued)?;
    let place = Setup {
        cluster,
        id: 1,
        groups: args.groups,
        others: Vec::new(),
        has_revoked: false,
        administrators: vec![ADMINISTRATOR.to_owned()],
        zone: args.node.zone.clone(),
    };
    let has_services = args.node.services.is_some();
    // The other machines may run other services than this one.
    let allowed: &[Principal] = if has_services { &Principal::ALL } else { &[] };
    let address = &ports.address.client;
    let token = invite(&folder.data_dir, &args.validity, allowed, &made.certificate, address)?;
    founding::permit(&folder.data_dir).map_err(|why| {
        Failed::wrong(format!("can't write in {}: {why}", folder.data_dir.display()))
    })?;
    // Last: a folder with a configuration has a complete node.
    let configuration = folder.configure(&place, &ports)?;

    let status = match &profile {
        Some(_) => "quorate status".to_owned(),
        None => {
            format!("quorate --profile {} --no-env status", advice::path(&folder.path(PROFILE)))
        }
    };
    let http = ports.listen[2].rsplit(':').next().unwrap_or_default();
    let page = format!("{}:{http}", ports.address.client.rsplit_once(':').unwrap_or_default().0);
    let output = format!(
        "made cluster {cluster}; this is node 1\n\n\
         configuration   {}\n\
         administrator   {}; check the cluster with: {status}\n\
         status page     https://{page}/, with {AUTHORITY} as the authority\n\
         certificates    expire on {} (administrator), {} (node) and {} (authority)\n\n\
         ! The key of the cluster's authority is {}. Anyone who has it can act as any node or\n  \
         client: move it to a safe place when all nodes have joined.\n\n\
         On each additional machine ({}), with its own address:\n\n  \
         {}\n\n{}{written}",
        configuration.display(),
        client.display(),
        expiry(&administrator.certificate)?,
        expiry(&node.certificate)?,
        expiry(&made.certificate)?,
        authority_key.display(),
        offer(&args.validity),
        join_line(&token, has_services),
        start(&args.node, &configuration),
    );
    Ok(Done {
        output,
        run: runs_here(&args.node).then_some(configuration),
        unfinished: Some(unfinished),
        services: installation(&args.node, true),
    })
}

/// The content of a node's certificate file. It includes the authority, which is how a new node
/// recognises the cluster.
pub fn chain(certificate: &str, authority: &str) -> String {
    format!("{}\n{authority}", certificate.trim_end())
}

/// The day on which the first certificate in this PEM text expires.
pub(super) fn expiry(text: &str) -> Result<String, Failed> {
    let der = CertificateDer::from_pem_slice(text.as_bytes()).map_err(Failed::wrong)?;
    let end = material::date(Certificate::parse(&der).map_err(Failed::wrong)?.not_after);
    Ok(end.split(' ').next().unwrap_or_default().to_owned())
}

fn offer(validity: &Validity) -> String {
    let minutes = validity.valid.as_secs().div_ceil(60);
    let (nodes, s) = (validity.nodes, if validity.nodes == 1 { "" } else { "s" });
    match (minutes / 60, minutes % 60) {
        (0, minutes) => format!("{nodes} node{s}, within {minutes} min"),
        (hours, 0) => format!("{nodes} node{s}, within {hours} h"),
        (hours, minutes) => format!("{nodes} node{s}, within {hours} h {minutes} min"),
    }
}

fn start(node: &NodeArgs, configuration: &Path) -> String {
    if node.services.is_some() {
        String::new()
    } else if node.no_start {
        format!("Start this node first: quorate-node --config {}\n", configuration.display())
    } else {
        "The node is running and logs here. Ctrl-C stops it.\n".to_owned()
    }
}

fn invite(
    data_dir: &Path,
    validity: &Validity,
    services: &[Principal],
    authority: &str,
    address: &str,
) -> Result<JoinToken, Failed> {
    let invitations = Invitations::of(data_dir);
    let secret =
        invitations.invite(validity.nodes, services, validity.valid, SystemClock.wall_ms());
    let secret = secret.map_err(|why| {
        Failed::wrong(format!("can't write the join token below {}: {why}", data_dir.display()))
    })?;
    let authority = pinned::fingerprints(authority);
    let authority = *authority.first().ok_or_else(|| Failed::wrong("there is no authority"))?;
    Ok(JoinToken { addresses: vec![address.to_owned()], authority, secret })
}

/// The cluster's authority, on a machine that has its key.
pub(super) struct LocalAuthority {
    pub authority: Authority,
    /// The certificate by which a new node recognises this one.
    certificate: String,
}

impl LocalAuthority {
    pub fn open(folder: &Folder, config: &Config) -> Result<Self, Failed> {
        let no_authority = |why: &dyn std::fmt::Display| {
            Failed::wrong(format!(
                "{}: {why}. Run this on the machine of a node, with the authority's key next to the \
                 authority's certificate",
                folder.path(CONFIGURATION).display()
            ))
        };
        let ca = config.tls.ca.as_ref().ok_or_else(|| no_authority(&"there is no tls.ca"))?;
        let key = ca.with_extension("key");
        if !key.exists() {
            return Err(no_authority(&format!("{} does not exist", key.display())));
        }
        let read = |file: &Path| {
            material::text(file).map_err(|why| no_authority(&format!("{}: {why}", file.display())))
        };
        let issued = Issued { certificate: read(ca)?, key: read(&key)? };
        let authority = Authority::open(&issued)
            .map_err(|why| no_authority(&format!("{}: {why}", key.display())))?;
        let own = config.tls.certificate.as_deref().map(read).transpose()?.unwrap_or_default();
        let issuer = authority::issuer_of(&own, &issued.certificate);
        Ok(Self { authority, certificate: issuer.unwrap_or(issued.certificate) })
    }
}

fn another_token(args: &TokenArgs) -> Result<Done, Failed> {
    let folder = Folder::choose(args.dir.as_deref())?;
    let config = folder.configuration()?;
    let authority = LocalAuthority::open(&folder, &config)?.certificate;
    let allowed = args.services.as_ref().map(Services::principals).unwrap_or_default();
    let granted: String =
        principals::grant(&folder, &allowed)?.into_iter().map(|line| line + "\n").collect();
    let address = config.advertise_client();
    let token = invite(&config.data_dir, &args.validity, &allowed, &authority, address)?;
    let output = format!(
        "{granted}On each additional machine ({}), with its own address:\n\n  {}\n",
        offer(&args.validity),
        join_line(&token, args.services.is_some()),
    );
    Ok(Done { output, run: None, unfinished: None, services: None })
}

fn join_line(token: &JoinToken, has_services: bool) -> String {
    let services = if has_services { " --services LIST" } else { "" };
    format!("quorate-node join {token} --address ADDRESS{services}")
}

async fn join(args: &JoinArgs, requests: &Requests) -> Result<Done, Failed> {
    let folder = Folder::choose(args.node.dir.as_deref())?;
    // The ports stay bound while the cluster checks that it can reach this machine.
    let ports = Ports::reserve(&args.node.address, args.node.base_port)?;
    let Issued { certificate: request, key } = authority::request().map_err(cannot_issue)?;
    folder.check()?;
    // A directory that can't be written must not use up the token.
    let unfinished = folder.begin()?;
    let joined = match ask(args, &ports, request, requests.to_send()).await {
        Ok(joined) => joined,
        // Files of an earlier attempt are still to be replaced.
        Err(failed) if [KEY, AUTHORITY].iter().any(|name| folder.path(name).exists()) => {
            return Err(failed);
        }
        Err(failed) => return unfinished.finish().and(Err(failed)),
    };
    folder.write(KEY, &key, true)?;
    folder.write(AUTHORITY, &joined.authority, false)?;
    folder.write(CERTIFICATE, &chain(&joined.certificate, &joined.authority), false)?;
    let has_revoked = !joined.revoked.is_empty();
    if has_revoked {
        folder.write(REVOKED, &joined.revoked, false)?;
    }
    let written = requests.store(&folder, &joined.services)?;
    let cluster = Uuid::from_slice(&joined.cluster_id).map_err(Failed::wrong)?;
    let others = joined.nodes.into_iter();
    let others =
        others.map(|n| Node { id: n.node_id, peer: n.peer_address, client: n.client_address });
    let place = Setup {
        cluster,
        id: joined.node_id,
        groups: joined.groups,
        others: others.collect(),
        administrators: joined.administrators,
        has_revoked,
        zone: args.node.zone.clone(),
    };
    let configuration = folder.configure(&place, &ports)?;
    let output = format!(
        "this is node {} of cluster {cluster}\n\nconfiguration   {}\n\
         certificate     expires on {}\n\nThe cluster adds the node \
         as soon as it runs, and makes it a voter when it has caught up.\n{}{written}",
        joined.node_id,
        configuration.display(),
        expiry(&joined.certificate)?,
        start(&args.node, &configuration),
    );
    Ok(Done {
        output,
        run: runs_here(&args.node).then_some(configuration),
        unfinished: Some(unfinished),
        services: installation(&args.node, false),
    })
}

async fn ask(
    args: &JoinArgs,
    ports: &Ports,
    request: String,
    services: Vec<ServiceCertificate>,
) -> Result<JoinResponse, Failed> {
    let request = JoinRequest {
        secret: args.token.secret.to_vec().into(),
        certificate_request: request,
        peer_address: ports.address.peer.clone(),
        client_address: ports.address.client.clone(),
        services,
    };
    let joined = by_token::ask(&args.token, request).await?;
    if !pinned::fingerprints(&joined.authority).contains(&args.token.authority) {
        return Err(Failed::wrong(
            "the cluster's answer names a different authority than the token",
        ));
    }
    if authority::issuer_of(&joined.certificate, &joined.authority).is_none() {
        return Err(Failed::wrong(
            "the cluster has issued a certificate that its own authority refuses: ca.key there is not the \
             key of ca.pem. Put the right one there, and repeat this",
        ));
    }
    Ok(joined)
}
