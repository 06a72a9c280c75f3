# Every value that the chart of 0.8.0 honoured, some in the unusual forms that it accepted.
replicas: "5"
image: {repository: registry/quorate, tag: 20260101, pullPolicy: Always, pullSecrets: [{name: registry}]}
settings: {limits.inflight_appends: 1000000, log_output: {format: json}, auth.administrators: [ann, bob], zone: null}
tls: {secret: certificates, administrators: [ann]}
storage: {size: 20Gi, class: fast}
resources: {limits: {memory: 2Gi}}
separateMachines: null
podAnnotations: {a: b}
nodeSelector: {disk: fast}
tolerations: [{operator: Exists}]
priorityClassName: high
gateway:
  enabled: "true"
  replicas: 3
  requireToken: false
  extraArgs: [--timeout, 30]
  resources: null
  podAnnotations: {a: b}
  nodeSelector: {disk: any}
  tolerations: [{operator: Exists}]
archive:
  url: s3://backups/prod
  claim: null
  s3: {endpoint: "https://127.0.0.1:8333", region: here, caSecret: store-authority}
  archiver:
    enabled: true
    credentialsSecret: keys-that-write
    tokenSecret: archiver-token
    extraArgs: [--hold-bytes, 30]
    resources: {limits: {memory: 1Gi}}
    podAnnotations: {a: b}
    nodeSelector: {disk: any}
    tolerations: [{operator: Exists}]
  reads: {enabled: true, credentialsSecret: keys-that-read}
mirror:
  links: [{name: dr, fromSecret: site-eu}, {name: 7, fromSecret: site-asia}]
  replicas: 2
  tokenSecret: mirror-token
  extraArgs: [--timeout, 30]
  resources: {limits: {memory: 1Gi}}
  podAnnotations: {a: b}
  nodeSelector: {disk: any}
  tolerations: [{operator: Exists}]
