# Brokers. The first three are also controllers, so at least three are required.
replicas: 3
# With fewer replicas than before, a Job first decommissions the brokers that go. Helm reads the
# number before from the namespace. If the chart is rendered elsewhere (Argo CD), set it here.
scaleDownFrom: 0
scaleDownJob:
  # A namespace with a ResourceQuota needs them. They also apply to the Job of upgrade.checkVersion.
  resources: {}
  # For the pod that decommissions, for example to control the sidecar of a service mesh.
  podLabels: {}
  podAnnotations: {}

upgrade:
  # The highest metadata.version that the cluster may use. Raising it turns on new features, and
  # ends the way back. With 0, a running release keeps its level, and a new one has no limit.
  metadataVersion: 0
  # A Job refuses an upgrade or rollback to an image that is too old for the cluster, or that
  # does not accept the settings.
  checkVersion: true
  # The one revision that may restart brokers while another is down. The refusal names the number.
  forceRevision: 0

image:
  # No registry has this image: build and push it, as README.md shows.
  repository: relevo
  # Default: the chart's appVersion.
  tag: ''
  pullPolicy: IfNotPresent
  pullSecrets: []

# The permanent name of the cluster. Nodes with different names reject each other. Default: the
# release's name.
clusterId: ''

clusterSecret:
  # A Secret in the namespace whose key `cluster` has the brokers' secret (or two, one per line).
  # Default: RELEASE-cluster, which Helm and Flux create. For Argo CD, create it yourself.
  # Argo CD prunes a Secret that it once synced if you name it here: see README.md.
  existing: ''

tls:
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. gRPC and Kafka's protocol
  # then need TLS. Brokers use a renewed certificate without a restart. It must have the names
  # RELEASE.NAMESPACE and *.RELEASE-brokers.NAMESPACE.svc.CLUSTER_DOMAIN, and external.host if set.
  secret: ''

auth:
  # A Secret whose key `password` has the password of the user `admin`. Clients then need a login
  # and rights. Requires tls.secret.
  adminSecret: ''
  # Logins with the tokens of an identity provider. Requires the first three, and adminSecret.
  oidc:
    jwksUrl: ''
    issuer: ''
    audience: ''
    # The claim that is compared with audience: client_id for Amazon Cognito. Default: aud.
    audienceClaim: ''
    # A Secret whose key `ca.crt` has the provider's private CA. Default: the public CAs.
    caSecret: ''
    userClaim: sub
    # The claim with the user's roles, for example groups. Default: none.
    rolesClaim: ''

# The Kubernetes cluster's DNS domain for services, without the leading dot.
clusterDomain: cluster.local

# Additional settings for every broker, by their configuration names, for example
#   log.retention.ms: 86400000
# The chart sets names, addresses, roles and the data directory itself: do not set them here.
settings: {}

# Added to the brokers' pods, in Kubernetes' own format. A variable can set a secret setting:
#   - name: RELEVO_SSL_KEY_PASSWORD
#     valueFrom: { secretKeyRef: { name: orders-key, key: password } }
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []

# For all services. With IPv6 among the families, or a dual-stack policy, brokers listen on both
# IPv6 and IPv4. A cluster that has only IPv6 needs [IPv6].
ipFamilies: []
ipFamilyPolicy: ''

# For the brokers and the Job. On OpenShift, which assigns the ids, set all three to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000

# A broker is restarted if it does not answer within periodSeconds times failureThreshold.
startupProbe:
  periodSeconds: 2
  failureThreshold: 150

# Listeners for clients outside the Kubernetes cluster, with a service for each broker.
external:
  enabled: false
  # NodePort, or LoadBalancer with the ports 19093 (gRPC), 29092 (Kafka) and 1883 (MQTT).
  type: NodePort
  # For these services. {id} stands for the broker's id, or for mqtt.
  annotations: {}
  # The networks that may use the load balancers. Default: all.
  sourceRanges: []
  # Without logins or sourceRanges, everybody who reaches these services may read and delete
  # everything. The chart refuses that unless this is true.
  allowAnonymous: false
  # Broker 0 gets this port, broker 1 the next, and so on.
  firstNodePort: 30190
  # The same for Kafka clients.
  firstKafkaNodePort: 30290
  # With mqtt.enabled: one port for all brokers.
  mqttNodePort: 31883
  # The name or address for clients outside. {id} stands for the broker's id.
  host: ''
  # In place of host: a name or address for each broker, in the order of their ids.
  hosts: []

mqtt:
  # MQTT on port 1883, also over WebSocket. It has the same TLS and logins as the other protocols.
  enabled: false

archive:
  # For restore points and tiered storage: s3://BUCKET/PREFIX, azure://CONTAINER/PREFIX, or the
  # path of a volume that all brokers share (extraVolumes).
  store: ''
  region: ''
  # The URL of the server, if it is not Amazon's or in Azure's public cloud.
  endpoint: ''
  # A Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or for Azure with
  # AZURE_STORAGE_CONNECTION_STRING. Default: the pod's role, see serviceAccount.annotations.
  credentialsSecret: ''
  # A Secret whose key `secret` encrypts the metadata in the store, which has the password hashes.
  # Keep a copy outside the cluster: a restore needs it.
  encryptionSecret: ''

# Workers for connectors, by name. Each needs pipelines, the text of a pipeline file. It may have
# files (by name, beside that file), replicas, image, env, envFrom, resources, volumes, volumeMounts,
# podLabels and serviceAccountName.
workers: {}

persistence:
  # To change it later, see "Enlarge the disks" in README.md.
  size: 20Gi
  # Default: the cluster's default storage class.
  storageClass: ''
  accessModes: [ReadWriteOnce]

resources:
  requests:
    cpu: 500m
    memory: 512Mi
  limits:
    memory: 1Gi

# A broker waits up to half of this time until it can stop without costing availability. Then it
# hands over its partitions.
terminationGracePeriodSeconds: 60

# soft: prefer different hosts. hard: require them. none: no rule. It is added to affinity.
antiAffinity: soft
zones:
  # soft: prefer an even spread of the pods over zones. hard: require it. none: no rule.
  # topologySpreadConstraints replaces it.
  spread: soft
  # Where a broker finds its zone, for broker.rack: pod (Kubernetes 1.35 or later), node (creates a
  # ClusterRole) or none. auto: a running release keeps its choice, and a new one takes pod if it can.
  rackFrom: auto
# Labels that a node must have to run the chart's pods.
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
podAnnotations: {}
podLabels: {}
priorityClassName: ''

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

serviceAccount:
  # Brokers do not use the Kubernetes API, except to read their zone with zones.rackFrom=node.
  create: true
  name: ''
  # For example: eks.amazonaws.com/role-arn: arn:aws:iam::ACCOUNT:role/relevo
  annotations: {}

metrics:
  # Requires the Prometheus operator. With workers for connectors, it also adds a PodMonitor.
  serviceMonitor:
    enabled: false
    interval: 15s
    labels: {}
  # The alerts of deploy/observability, also for the Prometheus operator. They need the metrics of
  # the ServiceMonitor. Enable them in one release per Kubernetes cluster: the rules cover every
  # Relevo that is scraped.
  prometheusRule:
    enabled: false
    # Prometheus often selects rules by a label, for example
    #   release: kube-prometheus-stack
    labels: {}
  # The dashboards of files/dashboards as ConfigMaps, for Grafana's sidecar.
  dashboards:
    enabled: false
    labels:
      grafana_dashboard: '1'
    # For example: grafana_folder: Relevo
    annotations: {}
