# Recorded from the chart of 0.10.0 by check/chart.py.
admin:
  certificateSecret: ann
  enabled: true
archive:
  archiver:
    credentialsSecret: keys-that-write
    enabled: true
    extraArgs:
    - --hold-bytes
    - 30
    nodeSelector:
      disk: any
    podAnnotations:
      a: b
    serviceAccount:
      annotations:
        role: writer
      create: true
      name: backup
    tokenSecret: archiver-token
    tolerations:
    - operator: Exists
  reads:
    credentialsSecret: keys-that-read
    enabled: true
  s3:
    caSecret: store-authority
    endpoint: https://127.0.0.1:8333
    region: here
  url: s3://backups/prod
external:
  annotations:
    address: '{name}-address'
    dns: '{host}'
  domain: eu.example.com
  serviceType: LoadBalancer
  sourceRanges:
  - 10.1.0.0/16
extraEnv:
- name: A
  value: b
extraVolumeMounts:
- mountPath: /etc/quorate/revoked
  name: revoked
extraVolumes:
- configMap:
    name: revoked
  name: revoked
gateway:
  caSecret: gateway-authority
  certificateSecret: gateway-certificate
  enabled: true
  extraArgs:
  - --timeout
  - 30
  kafka:
    certificateSecret: kafka-certificate
    enabled: true
    external:
      annotations:
        dns: '{host}'
      domain: kafka.example.com
      serviceType: LoadBalancer
    externalListener:
      certificateSecret: external-certificate
      host: machines.example.com
      serviceType: NodePort
    extraArgs:
    - --timeout
    - 30
    replicas: 3
    serviceAccount:
      create: true
    tokenSecret: kafka-token
    transactions: true
  nodeSelector:
    disk: any
  podAnnotations:
    a: b
  serviceAccount:
    name: existing
  tolerations:
  - operator: Exists
image:
  pullSecrets:
  - name: registry
  tag: test
ipv6: true
logins:
  issuers:
  - caSecret: corp-authority
    claims:
    - sub
    - groups
    name: corp
    url: https://login.example.com
  kubernetesIssuer: https://kubernetes.default.svc.cluster.local
mirror:
  extraArgs:
  - --timeout
  - 30
  links:
  - fromSecret: site-eu
    name: dr
  - fromSecret: site-asia
    name: Carts_from.Asia
  nodeSelector:
    disk: any
  podAnnotations:
    a: b
  replicas: 2
  serviceAccount:
    create: true
  serviceAccountLogin: true
  tolerations:
  - operator: Exists
nodeSelector:
  disk: fast
podAnnotations:
  a: b
podLabels:
  a: b
priorityClassName: high
replicas: 5
serviceAccount:
  annotations:
    role: reader
  create: true
settings:
  limits.inflight_appends: 1000000
  log_output.format: json
storage:
  class: fast
tls:
  administrators:
  - ann
  - bob
  secret: certificates
tolerations:
- operator: Exists
topologySpreadConstraints:
- maxSkew: 2
  topologyKey: rack
  whenUnsatisfiable: ScheduleAnyway
updateStrategy:
  rollingUpdate:
    partition: 1
  type: RollingUpdate
upgradeCheck:
  extraArgs:
  - --keep=10.0.0.9
  serviceAccount:
    name: existing
  waitSeconds: 1
zones:
  enabled: true
