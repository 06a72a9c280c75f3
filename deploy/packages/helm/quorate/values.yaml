# The number of nodes. Without placement it should be odd, because four tolerate no more failures than three. Raising it
# restarts nothing. Before you lower it, take the last nodes out of the cluster (quorate member remove ID), or the upgrade
# is refused. Then delete their volume claims: a node that was removed can't come back with its old disk.
replicas: 3

image:
  repository: quorate
  # The release of this chart, if empty.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Any setting of a node, for example:
#   log.retain_mb: 1024
#   log_output: { format: json }
# A setting here replaces the one that the chart would make.
settings: {}

tls:
  # A secret with tls.crt, tls.key and ca.crt, as cert-manager makes them. The certificate has to be for servers and
  # clients, and for the names *.RELEASE.NAMESPACE.svc, where RELEASE is the name of the installed chart, and for
  # *.DOMAIN with external.domain.
  # If empty, the installation makes certificates for the nodes and an administrator. With the setting
  # listen.plaintext: allow, it makes none, and everybody who reaches the ports can read, append, and add nodes.
  secret: ""
  # The principals that may do everything in a new cluster: names of client certificates. If empty, `admin` with
  # the chart's own certificates, and otherwise the cluster has no principals.
  administrators: []

# Identity providers whose JWTs the nodes accept in place of tokens. They need TLS. A JWT allows nothing until
# an administrator gives its subject to a principal, with `quorate access add NAME --login`.
logins:
  # Trusts the service accounts of this Kubernetes cluster, under the name k8s. Set it to the field `issuer` of
  #   kubectl get --raw /.well-known/openid-configuration
  # The nodes fetch the keys from the API server, with their own service account.
  kubernetesIssuer: ""
  # The audience that those tokens must have, and the default for `issuers`. RELEASE.NAMESPACE.svc, if empty.
  audience: ""
  # Other providers, for example: [{ name: corp, url: "https://login.example.com", claims: [sub, groups] }]
  # Each may also have `audience`, `audienceClaim`, `instance`, `keys`, `tokenFile` and `clockSkewSeconds`, as in the
  # setting auth.issuers, and `caSecret`: a secret with ca.crt, if the provider's certificate is from a private authority.
  issuers: []

storage:
  # Kubernetes refuses to change these two in a StatefulSet. The manual says how to grow the volumes.
  size: 10Gi
  # The cluster's default class, if empty. The disks should sync quickly: each append waits for two of them.
  class: ""

resources:
  requests:
    cpu: 500m
    memory: 1Gi

# Never two nodes on one machine, whose loss would stop appends, and never a mirror's standby next to its runner. A
# Kubernetes cluster with fewer machines than nodes, for tests, needs false.
separateMachines: true

zones:
  # Spreads the pods over the zones, and gives each node and each gateway the zone of its machine.
  enabled: false
  # The pod's label with its zone. If empty, topology.kubernetes.io/zone, which Kubernetes adds from 1.35 on.
  podLabel: ""

# More constraints for the nodes. One without a labelSelector selects the nodes. One for topology.kubernetes.io/zone
# replaces that of `zones`.
topologySpreadConstraints: []

# Listen on IPv6, for pods that have no IPv4 address.
ipv6: false

# For callers outside this Kubernetes cluster, such as the other site's mirror.
external:
  # The nodes tell all callers, and each other, to use POD.DOMAIN:7101. These names must resolve here and at the callers.
  domain: ""
  # LoadBalancer or ClusterIP: a service for each node, with the name of its pod and only the client port.
  serviceType: ""
  # Annotations of those services. {name} stands for the service's name, and {host} for NAME.DOMAIN.
  annotations: {}
  # The networks that a load balancer accepts, for example: ["10.1.0.0/16"]
  sourceRanges: []

# The StatefulSet's strategy for the nodes, for example { type: OnDelete } to restart each pod yourself.
updateStrategy: {}

# A job that refuses an upgrade or a rollback if it could cost a group its majority. To skip it once, give helm the
# option --no-hooks. It calls the nodes at port 7301, and needs no credentials.
upgradeCheck:
  enabled: true
  # How long it waits for the cluster to become safe.
  waitSeconds: 60
  # More options of `quorate upgrade check`, for example ["--keep=10.0.0.9"] for a member outside Kubernetes.
  extraArgs: []
  # Those of the nodes, if empty.
  nodeSelector: {}
  tolerations: []

# The values from here to extraVolumeMounts concern the nodes. `gateway`, `gateway.kafka`, `archive.archiver`, `mirror` and
# `admin` accept the same ones, and `resources`, for their own pods. So does `upgradeCheck`, but it creates no account.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
serviceAccount:
  create: false
  # If empty, the name of the workload with `create`, and otherwise the namespace's default account.
  name: ""
  # For example, the cloud role of the account that is created.
  annotations: {}
# As in a pod. A variable here replaces one of the chart's.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# A pod in which `quorate` acts as an administrator: kubectl exec deployment/RELEASE-admin -- quorate status
admin:
  # If null, there is one when the chart makes the certificates, and it has the administrator's.
  enabled: null
  # A secret with tls.crt and tls.key: a client certificate whose common name is one of tls.administrators.
  certificateSecret: ""
  # Or a secret with the key `token`.
  tokenSecret: ""

# PodMonitors of the Prometheus operator, for the jobs `quorate` and `quorate-services`.
podMonitor:
  enabled: false
  # The labels by which your Prometheus selects monitors.
  labels: {}
  # The label `cluster` of all metrics. NAMESPACE/RELEASE, if empty.
  cluster: ""
  interval: 15s

# The HTTP gateway, as the service RELEASE-gateway at port 7180. It has no credentials of its own. Of `tls.secret`,
# the pods of all services get only ca.crt.
gateway:
  enabled: false
  replicas: 2
  # Whether callers without a token are refused. If null, they are when the nodes have TLS. The gateway then needs
  # certificateSecret, or --allow-plaintext-tokens in extraArgs.
  requireToken: null
  # A secret with tls.crt, tls.key and ca.crt, with which the gateway and its console serve HTTPS instead of HTTP. The
  # certificate has to be for RELEASE-gateway.NAMESPACE.svc, and for any other name that callers use.
  certificateSecret: ""
  # A secret with the ca.crt of that certificate, if its own secret has none.
  caSecret: ""
  # How long a pod that is being stopped still serves, so that Kubernetes can take it out of the service first.
  stopDelaySeconds: 5
  # More options of `quorate gateway`, for example: ["--allow-origin=https://app.example.com", "--timeout=30s"]
  extraArgs: []
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []

  # Gateways for Kafka clients, with the bootstrap service RELEASE-kafka at port 9092. They are pods of their own, and none
  # of the other values of `gateway` applies to them.
  kafka:
    enabled: false
    replicas: 2
    # A secret with the key `token`, for a cluster with tls.administrators. The token's principal needs the
    # permissions in docs/reference/service-permissions.md#kafka-gateway.
    tokenSecret: ""
    # Or log in with the pods' service account; see `logins`. Unless serviceAccount.name is set, the chart creates the
    # account RELEASE-kafka.
    serviceAccountLogin: false
    # Whether clients must authenticate. If null, they must when the nodes have TLS, which needs certificateSecret. With
    # false, anybody who reaches the port acts with the gateway's token.
    requireToken: null
    # A secret with tls.crt, tls.key and ca.crt, for TLS to clients. The certificate has to be for the names
    # RELEASE-kafka.NAMESPACE.svc and *.RELEASE-kafka-brokers.NAMESPACE.svc, or for *.DOMAIN with external.domain.
    certificateSecret: ""
    # A secret with the ca.crt of that certificate, if its own secret has none.
    caSecret: ""
    transactions: false
    # A second listener, for clients outside Kubernetes. Clients inside keep their addresses and their security.
    externalListener:
      # LoadBalancer, NodePort or ClusterIP turns it on, with the bootstrap service RELEASE-kafka-external and a service
      # POD-external for each gateway.
      serviceType: ""
      # With LoadBalancer and ClusterIP, clients are told to use SERVICE.DOMAIN:PORT.
      domain: ""
      port: 9094
      # With NodePort, they are told to use this name or address, which must lead to machines of this Kubernetes cluster.
      host: ""
      # The node port of the first gateway, which must end in 0. Up to nine more follow it, and the bootstrap service
      # has the port before it.
      firstNodePort: 30010
      # As in `external` above.
      annotations: {}
      sourceRanges: []
      # `required`: a token or a client certificate. `certificate`: only a client certificate. `optional`: anybody who
      # reaches the port acts as the gateway. If empty, it is required when the nodes have TLS.
      login: ""
      # As above, for *.DOMAIN or the host. If empty, this listener uses the certificate above, which then needs those
      # names too.
      certificateSecret: ""
      caSecret: ""
    # Moves the listener at port 9092 outside, like `external` above: all clients, also those inside Kubernetes, are told
    # to use POD.DOMAIN:9092. The bootstrap service gets the same type and annotations as the services of the pods.
    external:
      domain: ""
      serviceType: ""
      annotations: {}
      sourceRanges: []
    stopDelaySeconds: 5
    # More options of `quorate gateway`, for example: ["--kafka-session-timeout=10s"]
    extraArgs: []
    resources:
      requests:
        cpu: 250m
        memory: 512Mi

# Where the backup is: either `url` or `claim`. Nothing uses it unless `archiver` or `reads` is enabled.
archive:
  # A bucket, such as s3://backups/prod.
  url: ""
  s3:
    # Amazon S3, if empty.
    endpoint: ""
    region: ""
    # Address the bucket as BUCKET.HOST instead of HOST/BUCKET.
    virtualHosted: false
    # Server-side encryption: AES256, aws:kms or aws:kms:dsse, and the KMS key. The bucket's own, if empty.
    sse: ""
    sseKmsKey: ""
    # A secret with ca.crt, if the endpoint's certificate is from a private authority.
    caSecret: ""
  # The name of an existing PersistentVolumeClaim. The archive is in its folder `archive`.
  claim: ""

  # One pod of `quorate archive run`.
  archiver:
    enabled: false
    # A secret with the key `credentials`: the bucket's keys, in the format of ~/.aws/credentials.
    credentialsSecret: ""
    # Or get the keys from the cloud, with the role of the pod's service account.
    instanceCredentials: false
    # A secret with the key `token`, for a cluster with tls.administrators. Create it once the cluster runs; the pod
    # waits for it. The token's principal needs the permissions in docs/reference/service-permissions.md#archiver.
    tokenSecret: ""
    # Or log in with the pod's service account, as in `gateway.kafka`. The account is RELEASE-archiver.
    serviceAccountLogin: false
    # More options, for example: ["--keep=30d"]. Without --keep, nothing is ever deleted from the archive.
    extraArgs: []
    resources:
      requests:
        cpu: 250m
        memory: 256Mi
    podAnnotations: {}
    nodeSelector: {}
    tolerations: []

  # Lets the nodes serve old records from the archive, for logs with `quorate log archive-reads NAME on`. Every node
  # then mounts the secrets or the claim, and can't start without them. A claim must be ReadWriteMany.
  reads:
    enabled: false
    # As above. These keys only need to read.
    credentialsSecret: ""
    instanceCredentials: false

# Pods of `quorate mirror run`, for links between this cluster and others. Each waits until its link is
# created with `quorate mirror create`.
mirror:
  # For example: [{ name: dr, fromSecret: site-eu }]
  # The secret has the other site's profile under the key `from.toml`, and the files that the profile names (authority,
  # token, or certificate and key) under their names.
  links: []
  # Pods for each link. One copies, and the others wait as standbys.
  replicas: 1
  # A secret with the key `token`, for a cluster with tls.administrators. The token's principal needs the
  # permissions in docs/reference/service-permissions.md#mirror.
  tokenSecret: ""
  # Or log in to this cluster with the pods' service account, as in `gateway.kafka`. The account is RELEASE-mirror.
  serviceAccountLogin: false
  # More options, for example: ["--output=json"]
  extraArgs: []
  resources:
    requests:
      cpu: 250m
      memory: 256Mi
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
