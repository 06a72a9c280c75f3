# The number of nodes: odd, because four tolerate no more failures than three. A new number also changes the
# list of nodes in all pods, so they are restarted, one after the other.
# Before you lower it, take the last node out of the cluster (quorate member remove ID), and delete its volume claim
# only if that has succeeded: a node that was removed can't come back with its old disk.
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
settings: {}

tls:
  # A secret with tls.crt, tls.key and ca.crt, as cert-manager makes them. Without it, everybody who reaches the
  # ports can read, append, and add nodes. The certificate has to be for servers and clients, and for the names
  # *.RELEASE.NAMESPACE.svc, where RELEASE is the name of the installed chart.
  secret: ""
  # The principals that may do everything in a new cluster: names of client certificates.
  administrators: []

storage:
  size: 10Gi
  # The cluster's default class, if empty. The disks should sync quickly: each append waits for two of them.
  class: ""

resources:
  requests:
    cpu: 500m
    memory: 1Gi

# Never two nodes on one machine, whose loss would stop appends. A Kubernetes cluster with fewer machines than
# nodes, for tests, needs false.
separateMachines: true

podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""

# The HTTP gateway, as the service RELEASE-gateway at port 7180. It speaks no TLS to its callers, and has no
# credentials of its own. Of the values above, only `image` and `tls.secret` apply to its pods.
gateway:
  enabled: false
  replicas: 2
  # Whether callers without a token are refused. If null, they are when tls.secret is set; tokens need TLS.
  requireToken: null
  # More options of `quorate gateway`, for example: ["--allow-origin=https://app.example.com", "--timeout=30s"]
  extraArgs: []
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []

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
    # A secret with the key `token`, for a cluster with tls.administrators. Create it once the cluster runs; the pod
    # waits for it. The token's principal needs `read` and `configure` on all logs, and `access` to archive the
    # hashes of tokens with --tokens.
    tokenSecret: ""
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

# Pods of `quorate mirror run`, for links between this cluster and others. Create each link with
# `quorate mirror create` first.
mirror:
  # For example: [{ name: dr, fromSecret: site-eu }]
  # The secret has the other site's profile under the key `from.toml`, and the files that the profile names (authority,
  # token, or certificate and key) under their names.
  links: []
  # Pods for each link. One copies, and the others wait as standbys.
  replicas: 1
  # A secret with the key `token`, for a cluster with tls.administrators. The token's principal needs `replicate` on the
  # links' logs.
  tokenSecret: ""
  # More options, for example: ["--output=json"]
  extraArgs: []
  resources:
    requests:
      cpu: 250m
      memory: 256Mi
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
