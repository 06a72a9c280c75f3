# Everything that the chart leaves out by default, except the PodMonitors, which are not part of Kubernetes.
replicas: 5
image: {tag: test, pullSecrets: [{name: registry}]}
settings: {limits.inflight_appends: 1000000, log_output.format: json}
tls: {secret: certificates, administrators: [ann, bob]}
logins:
  kubernetesIssuer: https://kubernetes.default.svc.cluster.local
  issuers:
    - {name: corp, url: "https://login.example.com", claims: [sub, groups], caSecret: corp-authority}
storage: {class: fast}
zones: {enabled: true}
topologySpreadConstraints: [{maxSkew: 2, topologyKey: rack, whenUnsatisfiable: ScheduleAnyway}]
ipv6: true
external:
  domain: eu.example.com
  serviceType: LoadBalancer
  annotations: {dns: "{host}", address: "{name}-address"}
  sourceRanges: [10.1.0.0/16]
updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 1}}
upgradeCheck: {waitSeconds: 1, extraArgs: [--keep=10.0.0.9], serviceAccount: {name: existing}}
serviceAccount: {create: true, annotations: {role: reader}}
extraEnv: [{name: A, value: b}]
extraVolumes: [{name: revoked, configMap: {name: revoked}}]
extraVolumeMounts: [{name: revoked, mountPath: /etc/quorate/revoked}]
admin: {enabled: true, certificateSecret: ann}
podLabels: {a: b}
podAnnotations: {a: b}
nodeSelector: {disk: fast}
tolerations: [{operator: Exists}]
priorityClassName: high
gateway:
  enabled: true
  certificateSecret: gateway-certificate
  caSecret: gateway-authority
  extraArgs: [--timeout, 30]
  podAnnotations: {a: b}
  nodeSelector: {disk: any}
  tolerations: [{operator: Exists}]
  serviceAccount: {name: existing}
  kafka:
    enabled: true
    replicas: 3
    tokenSecret: kafka-token
    certificateSecret: kafka-certificate
    transactions: true
    externalListener: {serviceType: NodePort, host: machines.example.com, certificateSecret: external-certificate}
    external: {domain: kafka.example.com, serviceType: LoadBalancer, annotations: {dns: "{host}"}}
    extraArgs: [--timeout, 30]
    serviceAccount: {create: true}
archive:
  url: s3://backups/prod
  s3: {endpoint: "https://127.0.0.1:8333", region: here, caSecret: store-authority}
  archiver:
    enabled: true
    credentialsSecret: keys-that-write
    tokenSecret: archiver-token
    extraArgs: [--hold-bytes, 30]
    serviceAccount: {create: true, name: backup, annotations: {role: writer}}
    podAnnotations: {a: b}
    nodeSelector: {disk: any}
    tolerations: [{operator: Exists}]
  reads: {enabled: true, credentialsSecret: keys-that-read}
mirror:
  links: [{name: dr, fromSecret: site-eu}, {name: Carts_from.Asia, fromSecret: site-asia}]
  replicas: 2
  serviceAccountLogin: true
  serviceAccount: {create: true}
  extraArgs: [--timeout, 30]
  podAnnotations: {a: b}
  nodeSelector: {disk: any}
  tolerations: [{operator: Exists}]
