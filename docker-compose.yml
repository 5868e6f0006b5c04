# A cluster of three brokers on this host. Each is also a controller:
#
#     docker compose up --build          (or docker-compose, from 1.29)
#
#                           gRPC (relevo, the SDK)                Kafka clients
# From the host:            localhost:19091, 19092, 19093         localhost:29091, 29092, 29093
# From other containers:    broker-1:9093, broker-2:9093 …        broker-1:9092, broker-2:9092 …
#
# The console and the HTTP API: http://localhost:19081, 19082, 19083; from containers, http://broker-1:9094 …
#
# The network of the containers is relevo_default.
#
# Each broker has two listeners for each protocol. Clients get the addresses that work on the listener they connect
# to. For clients on other machines, replace localhost by this host's name and publish the ports on
# it. The internal services are only on the inside listener, for brokers that prove that they know
# the secret. It is created at the first start and kept in the volume `secret`.

x-broker: &broker
  image: ${RELEVO_IMAGE:-relevo:local}
  build:
    context: .
    dockerfile: deploy/Dockerfile
    target: relevo
    network: host
    args:
      BASE_IMAGE: ${BASE_IMAGE:-node:26-trixie-slim}
      COMMIT: ${COMMIT:-}
  init: true
  restart: unless-stopped
  read_only: true
  tmpfs: /tmp
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  # Gives a broker time to hand over its partitions before it stops.
  stop_grace_period: 30s
  mem_limit: 1g
  cpus: 2
  depends_on:
    secret: { condition: service_completed_successfully }

x-settings: &settings
  RELEVO_CLUSTER_ID: ${RELEVO_CLUSTER_ID:-relevo-compose}
  RELEVO_CONTROLLER_QUORUM_VOTERS: 1@broker-1:9093,2@broker-2:9093,3@broker-3:9093
  RELEVO_LISTENER_GRPC: inside://0.0.0.0:9093,outside://0.0.0.0:19093
  RELEVO_LISTENER_KAFKA: inside://0.0.0.0:9092,outside://0.0.0.0:29092
  RELEVO_INTER_BROKER_LISTENER_NAME: inside
  RELEVO_HTTP_API: 'true'
  RELEVO_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
  RELEVO_CLUSTER_SECRET_FILE: /var/lib/relevo-secret/cluster
  RELEVO_LOG_LEVEL: ${RELEVO_LOG_LEVEL:-info}

x-secure-broker: &secure-broker
  <<: *broker
  profiles: [secure]
  depends_on:
    secure-files: { condition: service_completed_successfully }

x-secure-settings: &secure-settings
  <<: *settings
  RELEVO_CLUSTER_ID: ${RELEVO_CLUSTER_ID:-relevo-compose}-secure
  RELEVO_CONTROLLER_QUORUM_VOTERS: 1@secure-1:9093,2@secure-2:9093,3@secure-3:9093
  RELEVO_LISTENER_SECURITY_PROTOCOL_MAP: inside:SASL_SSL,outside:SASL_SSL,http:SASL_SSL
  RELEVO_SSL_CERTIFICATE_LOCATION: /var/lib/relevo-secret/broker.pem
  RELEVO_SSL_CA_LOCATION: /var/lib/relevo-secret/ca.pem
  RELEVO_SASL_ADMIN_PASSWORD_FILE: /var/lib/relevo-secret/admin-password

x-archive-broker: &archive-broker
  <<: *broker
  profiles: [archive]
  depends_on:
    secret: { condition: service_completed_successfully }
    s3: { condition: service_healthy }

# For development. The S3 server has no port on the host.
x-s3-keys: &s3-keys
  AWS_ACCESS_KEY_ID: relevo
  AWS_SECRET_ACCESS_KEY: ${S3_SECRET:-relevo-development}

x-archive-settings: &archive-settings
  <<: [*settings, *s3-keys]
  RELEVO_CLUSTER_ID: ${RELEVO_CLUSTER_ID:-relevo-compose}-archive
  RELEVO_CONTROLLER_QUORUM_VOTERS: 1@archive-1:9093,2@archive-2:9093,3@archive-3:9093
  RELEVO_ARCHIVE_STORE: s3://relevo/archive
  RELEVO_ARCHIVE_S3_ENDPOINT: http://s3:8333
  AWS_EC2_METADATA_DISABLED: 'true'

x-example: &example
  image: relevo-examples:local
  build:
    context: .
    dockerfile: deploy/Dockerfile
    target: examples
    network: host
    args:
      BASE_IMAGE: ${BASE_IMAGE:-node:26-trixie-slim}
  profiles: [demo]
  init: true
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  mem_limit: 256m
  depends_on: [broker-1, broker-2, broker-3]
  environment: &clients
    RELEVO_BOOTSTRAP: broker-1:9093,broker-2:9093,broker-3:9093
    TOPIC: messages

x-observer: &observer
  profiles: [observability]
  init: true
  restart: unless-stopped
  read_only: true
  tmpfs: /tmp
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']

x-observed: &observed
  interval: 10s
  timeout: 5s
  retries: 6
  start_period: 20s

services:
  # Creates the cluster's secret if it does not exist, then exits.
  secret:
    <<: *broker
    depends_on: []
    restart: 'no'
    healthcheck: { disable: true }
    command: ['secret', 'create', '/var/lib/relevo-secret/cluster']
    volumes: ['secret:/var/lib/relevo-secret']

  broker-1:
    <<: *broker
    environment:
      <<: *settings
      RELEVO_NODE_ID: 1
      RELEVO_ADVERTISED_GRPC: inside://broker-1:9093,outside://localhost:19091
      RELEVO_ADVERTISED_KAFKA: outside://localhost:29091
      RELEVO_ADVERTISED_HTTP: localhost:19081
    ports: ['127.0.0.1:19091:19093', '127.0.0.1:29091:29092', '127.0.0.1:19081:9094']
    volumes: ['broker-1:/var/lib/relevo', 'secret:/var/lib/relevo-secret:ro']

  broker-2:
    <<: *broker
    environment:
      <<: *settings
      RELEVO_NODE_ID: 2
      RELEVO_ADVERTISED_GRPC: inside://broker-2:9093,outside://localhost:19092
      RELEVO_ADVERTISED_KAFKA: outside://localhost:29092
      RELEVO_ADVERTISED_HTTP: localhost:19082
    ports: ['127.0.0.1:19092:19093', '127.0.0.1:29092:29092', '127.0.0.1:19082:9094']
    volumes: ['broker-2:/var/lib/relevo', 'secret:/var/lib/relevo-secret:ro']

  broker-3:
    <<: *broker
    environment:
      <<: *settings
      RELEVO_NODE_ID: 3
      RELEVO_ADVERTISED_GRPC: inside://broker-3:9093,outside://localhost:19093
      RELEVO_ADVERTISED_KAFKA: outside://localhost:29093
      RELEVO_ADVERTISED_HTTP: localhost:19083
    ports: ['127.0.0.1:19093:19093', '127.0.0.1:29093:29092', '127.0.0.1:19083:9094']
    volumes: ['broker-3:/var/lib/relevo', 'secret:/var/lib/relevo-secret:ro']

  # docker compose --profile grow up: a fourth broker, which gets its share of the replicas by itself.
  broker-4:
    <<: *broker
    profiles: [grow]
    # After "relevo cluster decommission 4" it exits, and stays stopped.
    restart: on-failure
    environment:
      <<: *settings
      RELEVO_NODE_ID: 4
      RELEVO_ADVERTISED_GRPC: inside://broker-4:9093,outside://localhost:19094
      RELEVO_ADVERTISED_KAFKA: outside://localhost:29094
      RELEVO_ADVERTISED_HTTP: localhost:19084
    ports: ['127.0.0.1:19094:19093', '127.0.0.1:29094:29092', '127.0.0.1:19084:9094']
    volumes: ['broker-4:/var/lib/relevo', 'secret:/var/lib/relevo-secret:ro']

  # docker compose --profile secure run --rm secure [COMMAND]: starts a separate cluster with TLS,
  # logins and rights, and runs a command of relevo as its admin. See deploy/README.md.
  secure:
    <<: *secure-broker
    depends_on:
      secure-1: { condition: service_healthy }
      secure-2: { condition: service_healthy }
      secure-3: { condition: service_healthy }
    restart: 'no'
    healthcheck: { disable: true }
    command: ['cluster', 'status']
    environment:
      RELEVO_BOOTSTRAP: secure-1:9093,secure-2:9093,secure-3:9093
      RELEVO_CA: /var/lib/relevo-secret/ca.pem
      RELEVO_USER: admin
      RELEVO_PASSWORD_FILE: /var/lib/relevo-secret/admin-password
    volumes: ['secure-files:/var/lib/relevo-secret:ro']

  secure-files:
    <<: *secure-broker
    depends_on: []
    restart: 'no'
    healthcheck: { disable: true }
    working_dir: /var/lib/relevo-secret
    entrypoint: ['sh', '-ec']
    command:
      - |
        relevo secret create cluster >/dev/null
        relevo secret create admin-password >/dev/null
        node /opt/relevo/compose-certificates.cjs . secure-1 secure-2 secure-3 localhost 127.0.0.1
    volumes: ['secure-files:/var/lib/relevo-secret']

  secure-1:
    <<: *secure-broker
    environment:
      <<: *secure-settings
      RELEVO_NODE_ID: 1
      RELEVO_ADVERTISED_GRPC: inside://secure-1:9093,outside://localhost:19191
      RELEVO_ADVERTISED_KAFKA: outside://localhost:29191
      RELEVO_ADVERTISED_HTTP: localhost:19181
    ports: ['127.0.0.1:19191:19093', '127.0.0.1:29191:29092', '127.0.0.1:19181:9094']
    volumes: ['secure-1:/var/lib/relevo', 'secure-files:/var/lib/relevo-secret:ro']

  secure-2:
    <<: *secure-broker
    environment:
      <<: *secure-settings
      RELEVO_NODE_ID: 2
      RELEVO_ADVERTISED_GRPC: inside://secure-2:9093,outside://localhost:19192
      RELEVO_ADVERTISED_KAFKA: outside://localhost:29192
      RELEVO_ADVERTISED_HTTP: localhost:19182
    ports: ['127.0.0.1:19192:19093', '127.0.0.1:29192:29092', '127.0.0.1:19182:9094']
    volumes: ['secure-2:/var/lib/relevo', 'secure-files:/var/lib/relevo-secret:ro']

  secure-3:
    <<: *secure-broker
    environment:
      <<: *secure-settings
      RELEVO_NODE_ID: 3
      RELEVO_ADVERTISED_GRPC: inside://secure-3:9093,outside://localhost:19193
      RELEVO_ADVERTISED_KAFKA: outside://localhost:29193
      RELEVO_ADVERTISED_HTTP: localhost:19183
    ports: ['127.0.0.1:19193:19093', '127.0.0.1:29193:29092', '127.0.0.1:19183:9094']
    volumes: ['secure-3:/var/lib/relevo', 'secure-files:/var/lib/relevo-secret:ro']

  # docker compose --profile archive run --rm archive [COMMAND]: starts a separate cluster that keeps
  # restore points and tiered records in an S3 server, and runs a command of relevo. See deploy/README.md.
  archive:
    <<: *archive-broker
    depends_on:
      archive-1: { condition: service_healthy }
      archive-2: { condition: service_healthy }
      archive-3: { condition: service_healthy }
    restart: 'no'
    healthcheck: { disable: true }
    command: ['backup', 'list']
    environment:
      RELEVO_BOOTSTRAP: archive-1:9093,archive-2:9093,archive-3:9093

  # SeaweedFS creates the bucket at the first write.
  s3:
    image: ${S3_IMAGE:-chrislusf/seaweedfs:4.18}
    profiles: [archive]
    init: true
    restart: unless-stopped
    security_opt: ['no-new-privileges:true']
    mem_limit: 1g
    environment: *s3-keys
    entrypoint: ['weed']
    command: >-
      server -dir=/data -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false
      -master.volumeSizeLimitMB=256 -volume.max=400 -s3 -s3.ip.bind=0.0.0.0 -s3.port.iceberg=0
    volumes: ['s3:/data']
    healthcheck:
      test: ['CMD', 'wget', '-q', '-O', '/dev/null', 'http://127.0.0.1:8333/healthz']
      interval: 2s
      retries: 60

  archive-1:
    <<: *archive-broker
    environment:
      <<: *archive-settings
      RELEVO_NODE_ID: 1
      RELEVO_ADVERTISED_GRPC: inside://archive-1:9093,outside://localhost:19291
      RELEVO_ADVERTISED_KAFKA: outside://localhost:29291
      RELEVO_ADVERTISED_HTTP: localhost:19281
    ports: ['127.0.0.1:19291:19093', '127.0.0.1:29291:29092', '127.0.0.1:19281:9094']
    volumes: ['archive-1:/var/lib/relevo', 'secret:/var/lib/relevo-secret:ro']

  archive-2:
    <<: *archive-broker
    environment:
      <<: *archive-settings
      RELEVO_NODE_ID: 2
      RELEVO_ADVERTISED_GRPC: inside://archive-2:9093,outside://localhost:19292
      RELEVO_ADVERTISED_KAFKA: outside://localhost:29292
      RELEVO_ADVERTISED_HTTP: localhost:19282
    ports: ['127.0.0.1:19292:19093', '127.0.0.1:29292:29092', '127.0.0.1:19282:9094']
    volumes: ['archive-2:/var/lib/relevo', 'secret:/var/lib/relevo-secret:ro']

  archive-3:
    <<: *archive-broker
    environment:
      <<: *archive-settings
      RELEVO_NODE_ID: 3
      RELEVO_ADVERTISED_GRPC: inside://archive-3:9093,outside://localhost:19293
      RELEVO_ADVERTISED_KAFKA: outside://localhost:29293
      RELEVO_ADVERTISED_HTTP: localhost:19283
    ports: ['127.0.0.1:19293:19093', '127.0.0.1:29293:29092', '127.0.0.1:19283:9094']
    volumes: ['archive-3:/var/lib/relevo', 'secret:/var/lib/relevo-secret:ro']

  # docker compose --profile demo up: two example microservices, see packages/examples.
  producer:
    <<: *example
    command: ['producer.mjs']
    ports: ['127.0.0.1:18080:8080']

  # --scale consumer=3: three instances that share the messages. GROUP= (empty): each gets all of them.
  consumer:
    <<: *example
    command: ['consumer.mjs']
    environment:
      <<: *clients
      GROUP: ${GROUP-printers}

  # docker compose --profile rdkafka up: the same two with a Kafka client, see packages/examples/node-rdkafka.
  rdkafka-producer: &rdkafka
    image: relevo-node-rdkafka:local
    build: { context: packages/examples/node-rdkafka, network: host }
    profiles: [rdkafka]
    init: true
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ['no-new-privileges:true']
    mem_limit: 256m
    depends_on: [broker-1, broker-2, broker-3]
    environment:
      KAFKA_BROKERS: broker-1:9092,broker-2:9092,broker-3:9092
    command: ['producer.mjs']
    ports: ['127.0.0.1:18081:8080']

  rdkafka-consumer:
    <<: *rdkafka
    command: ['consumer.mjs']
    ports: []

  # docker compose --profile observability up: alerts and dashboards, see deploy/observability.
  prometheus:
    <<: *observer
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    user: '65534:65534'
    mem_limit: 512m
    command:
      - --config.file=/etc/relevo/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=15d
    ports: ['127.0.0.1:19090:9090']
    volumes:
      - ./deploy/observability:/etc/relevo:ro
      - prometheus:/prometheus
    healthcheck:
      test: ['CMD', 'promtool', 'query', 'instant', 'http://localhost:9090', 'vector(1)']
      <<: *observed

  grafana:
    <<: *observer
    image: ${GRAFANA_IMAGE:-grafana/grafana:11.6.0}
    user: '472:0'
    mem_limit: 512m
    depends_on: [prometheus]
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: 'true'
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_AUTH_DISABLE_LOGIN_FORM: 'true'
      GF_AUTH_BASIC_ENABLED: 'false'
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: 'true'
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/relevo/dashboards/cluster.json
      GF_LOG_MODE: console
      # No requests to the Internet.
      GF_ANALYTICS_REPORTING_ENABLED: 'false'
      GF_ANALYTICS_CHECK_FOR_UPDATES: 'false'
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: 'false'
      GF_PLUGINS_PREINSTALL_DISABLED: 'true'
    ports: ['127.0.0.1:13000:3000']
    volumes:
      - ./deploy/observability/grafana/datasources:/etc/grafana/provisioning/datasources:ro
      - ./deploy/observability/grafana/dashboards:/etc/grafana/provisioning/dashboards:ro
      - ./deploy/kubernetes/relevo/files/dashboards:/etc/relevo/dashboards:ro
      - grafana:/var/lib/grafana
    healthcheck:
      test: ['CMD', 'wget', '-q', '-O', '/dev/null', 'http://localhost:3000/api/health']
      <<: *observed

volumes:
  secret:
  broker-1:
  broker-2:
  broker-3:
  broker-4:
  secure-files:
  secure-1:
  secure-2:
  secure-3:
  s3:
  archive-1:
  archive-2:
  archive-3:
  prometheus:
  grafana:

# A fixed name, whatever the folder is called. A second cluster on this host needs another name.
networks:
  default:
    name: ${RELEVO_NETWORK:-relevo_default}
