# The number of nodes: odd, because four tolerate no more failures than three. A new number also changes the
# list of nodes in all pods, so they are restarted, one after the other.
# Before you lower it, take the last node out of the cluster (quorate member remove ID), and delete its volume claim
# afterwards: a node that was removed can't come back with its old disk.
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
