# Everything that the chart leaves out by default.
replicas: 5
image: {tag: test, pullSecrets: [{name: registry}]}
settings: {limits.inflight_appends: 1000000, log_output.format: json}
tls: {secret: certificates, administrators: [ann, bob]}
storage: {class: fast}
separateMachines: false
podAnnotations: {a: b}
nodeSelector: {disk: fast}
tolerations: [{operator: Exists}]
priorityClassName: high
gateway:
  enabled: true
  extraArgs: [--timeout, 30]
  podAnnotations: {a: b}
  nodeSelector: {disk: any}
  tolerations: [{operator: Exists}]
archive:
  url: s3://backups/prod
  s3: {endpoint: "https://127.0.0.1:8333", region: here, caSecret: store-authority}
  archiver:
    enabled: true
    credentialsSecret: keys-that-write
    tokenSecret: archiver-token
    extraArgs: [--hold-bytes, 30]
    podAnnotations: {a: b}
    nodeSelector: {disk: any}
    tolerations: [{operator: Exists}]
  reads: {enabled: true, credentialsSecret: keys-that-read}
mirror:
  links: [{name: dr, fromSecret: site-eu}, {name: Carts_from.Asia, fromSecret: site-asia}]
  replicas: 2
  tokenSecret: mirror-token
  extraArgs: [--timeout, 30]
  podAnnotations: {a: b}
  nodeSelector: {disk: any}
  tolerations: [{operator: Exists}]
