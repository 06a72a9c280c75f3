# Recorded from the chart of 0.10.0 by check/chart.py.
Deployment/quorate-admin:
  selector:
    matchLabels:
      app.kubernetes.io/instance: quorate
      app.kubernetes.io/name: quorate-admin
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
Deployment/quorate-mirror-carts-from-asia:
  selector:
    matchLabels:
      app.kubernetes.io/component: carts-from-asia
      app.kubernetes.io/instance: quorate
      app.kubernetes.io/name: quorate-mirror
Deployment/quorate-mirror-dr:
  selector:
    matchLabels:
      app.kubernetes.io/component: dr
      app.kubernetes.io/instance: quorate
      app.kubernetes.io/name: quorate-mirror
Service/quorate:
  clusterIP: None
Service/quorate-0:
  clusterIP: null
Service/quorate-1:
  clusterIP: null
Service/quorate-2:
  clusterIP: null
Service/quorate-3:
  clusterIP: null
Service/quorate-4:
  clusterIP: null
Service/quorate-gateway:
  clusterIP: null
Service/quorate-kafka:
  clusterIP: null
Service/quorate-kafka-0:
  clusterIP: null
Service/quorate-kafka-0-external:
  clusterIP: null
Service/quorate-kafka-1:
  clusterIP: null
Service/quorate-kafka-1-external:
  clusterIP: null
Service/quorate-kafka-2:
  clusterIP: null
Service/quorate-kafka-2-external:
  clusterIP: null
Service/quorate-kafka-brokers:
  clusterIP: None
Service/quorate-kafka-external:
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
          storage: 10Gi
      storageClassName: fast
StatefulSet/quorate-kafka:
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/instance: quorate
      app.kubernetes.io/name: quorate-kafka
  serviceName: quorate-kafka-brokers
  volumeClaimTemplates: null
