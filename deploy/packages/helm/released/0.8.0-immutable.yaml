# The objects that the chart of 0.8.0 made from 0.8.0-values.yaml, with the fields of `spec` that can't be changed.
Deployment/quorate-archiver:
  selector:
    matchLabels:
      app.kubernetes.io/instance: quorate
      app.kubernetes.io/name: quorate-archiver
Deployment/quorate-gateway:
  selector:
    matchLabels:
      app.kubernetes.io/instance: quorate
      app.kubernetes.io/name: quorate-gateway
Deployment/quorate-mirror-7:
  selector:
    matchLabels:
      app.kubernetes.io/component: '7'
      app.kubernetes.io/instance: quorate
      app.kubernetes.io/name: quorate-mirror
Deployment/quorate-mirror-dr:
  selector:
    matchLabels:
      app.kubernetes.io/component: dr
      app.kubernetes.io/instance: quorate
      app.kubernetes.io/name: quorate-mirror
PodDisruptionBudget/quorate: {}
Service/quorate:
  clusterIP: None
Service/quorate-gateway:
  clusterIP: null
StatefulSet/quorate:
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/instance: quorate
      app.kubernetes.io/name: quorate
  serviceName: quorate
  volumeClaimTemplates:
  - metadata:
      labels:
        app.kubernetes.io/instance: quorate
        app.kubernetes.io/name: quorate
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 20Gi
      storageClassName: fast
