# The defaults of the chart of 0.8.0. After `helm upgrade --reuse-values` from it, they take the place of today's.
replicas: 3
image:
  repository: quorate
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []
settings: {}
tls:
  secret: ""
  administrators: []
storage:
  size: 10Gi
  class: ""
resources:
  requests:
    cpu: 500m
    memory: 1Gi
separateMachines: true
podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
gateway:
  enabled: false
  replicas: 2
  requireToken: null
  extraArgs: []
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
archive:
  url: ""
  s3:
    endpoint: ""
    region: ""
    caSecret: ""
  claim: ""
  archiver:
    enabled: false
    credentialsSecret: ""
    tokenSecret: ""
    extraArgs: []
    resources:
      requests:
        cpu: 250m
        memory: 256Mi
    podAnnotations: {}
    nodeSelector: {}
    tolerations: []
  reads:
    enabled: false
    credentialsSecret: ""
mirror:
  links: []
  replicas: 1
  tokenSecret: ""
  extraArgs: []
  resources:
    requests:
      cpu: 250m
      memory: 256Mi
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
