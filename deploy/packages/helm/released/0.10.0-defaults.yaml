# Recorded from the chart of 0.10.0 by check/chart.py.
admin:
  certificateSecret: ''
  enabled: false
  tokenSecret: ''
archive:
  archiver:
    credentialsSecret: ''
    enabled: false
    extraArgs: []
    instanceCredentials: false
    nodeSelector: {}
    podAnnotations: {}
    resources:
      requests:
        cpu: 250m
        memory: 256Mi
    serviceAccountLogin: false
    tokenSecret: ''
    tolerations: []
  claim: ''
  reads:
    credentialsSecret: ''
    enabled: false
    instanceCredentials: false
  s3:
    caSecret: ''
    endpoint: ''
    region: ''
    sse: ''
    sseKmsKey: ''
    virtualHosted: false
  url: ''
external:
  annotations: {}
  domain: ''
  serviceType: ''
  sourceRanges: []
extraEnv: []
extraVolumeMounts: []
extraVolumes: []
gateway:
  caSecret: ''
  certificateSecret: ''
  enabled: false
  extraArgs: []
  kafka:
    caSecret: ''
    certificateSecret: ''
    enabled: false
    external:
      annotations: {}
      domain: ''
      serviceType: ''
      sourceRanges: []
    externalListener:
      annotations: {}
      caSecret: ''
      certificateSecret: ''
      domain: ''
      firstNodePort: 30010
      host: ''
      login: ''
      port: 9094
      serviceType: ''
      sourceRanges: []
    extraArgs: []
    replicas: 2
    requireToken: null
    resources:
      requests:
        cpu: 250m
        memory: 512Mi
    serviceAccountLogin: false
    stopDelaySeconds: 5
    tokenSecret: ''
    transactions: false
  nodeSelector: {}
  podAnnotations: {}
  replicas: 2
  requireToken: null
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
  stopDelaySeconds: 5
  tolerations: []
image:
  pullPolicy: IfNotPresent
  pullSecrets: []
  repository: quorate
  tag: ''
ipv6: false
logins:
  audience: ''
  issuers: []
  kubernetesIssuer: ''
mirror:
  extraArgs: []
  links: []
  nodeSelector: {}
  podAnnotations: {}
  replicas: 1
  resources:
    requests:
      cpu: 250m
      memory: 256Mi
  serviceAccountLogin: false
  tokenSecret: ''
  tolerations: []
nodeSelector: {}
podAnnotations: {}
podLabels: {}
podMonitor:
  cluster: ''
  enabled: false
  interval: 15s
  labels: {}
priorityClassName: ''
replicas: 3
resources:
  requests:
    cpu: 500m
    memory: 1Gi
separateMachines: true
serviceAccount:
  annotations: {}
  create: false
  name: ''
settings: {}
storage:
  class: ''
  size: 10Gi
tls:
  administrators: []
  secret: ''
tolerations: []
topologySpreadConstraints: []
updateStrategy: {}
upgradeCheck:
  enabled: true
  extraArgs: []
  nodeSelector: {}
  tolerations: []
  waitSeconds: 60
zones:
  enabled: false
  podLabel: ''
