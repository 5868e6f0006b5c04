#!/usr/bin/env bash
# Renders the chart with different values and checks it against Kubernetes' schemas:
#
#     HELM=helm VALIDATE=kubernetes-validate bash scripts/check-chart.sh
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../deploy/kubernetes"
helm=${HELM:-helm} validate=${VALIDATE:-kubernetes-validate}
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT
checked=0

check() {
  local name=$1 version
  shift
  for version in 1.29 1.33; do
    "$helm" template orders relevo --namespace shop --kube-version "$version.0" "$@" >"$out/$name.yaml"
    # The monitors and PrometheusRule belong to the Prometheus operator, so Kubernetes has no
    # schemas for them.
    awk 'BEGIN { RS = "---\n"; ORS = "---\n" } !/kind: (ServiceMonitor|PodMonitor|PrometheusRule)/' "$out/$name.yaml" \
      >"$out/$name-$version.yaml"
    "$validate" --strict --quiet --kubernetes-version "$version" "$out/$name-$version.yaml"
  done
  checked=$((checked + 1))
}

refused() {
  local words=$1
  shift
  if "$helm" template orders relevo --kube-version 1.33.0 "$@" >"$out/refused" 2>&1 || ! grep -q "$words" "$out/refused"; then
    echo "helm template $* should have been refused with: $words"
    cat "$out/refused"
    exit 1
  fi
  checked=$((checked + 1))
}

# Checks that the rendering contains a file, line by line, with this indentation.
holds() {
  local name=$1 file=$2 indent=$3
  python3 - "$out/$name.yaml" "$file" "$indent" <<'PYTHON' || exit 1
import sys
rendered, source, indent = open(sys.argv[1]).read(), open(sys.argv[2]).read(), " " * int(sys.argv[3])
wanted = "".join(indent + line if line.strip() else line for line in source.rstrip("\n").splitlines(True))
blank = lambda text: "\n".join(line.rstrip() for line in text.split("\n"))
if blank(wanted) not in blank(rendered):
    sys.exit(f"{sys.argv[1]} does not contain {sys.argv[2]}")
PYTHON
  checked=$((checked + 1))
}

has() {
  local name=$1 text
  for text in "${@:2}"; do
    grep -qF "$text" "$out/$name.yaml" || { echo "$name should have $text" && exit 1; }
  done
}

has_none() {
  if grep -qE "$2" "$out/$1.yaml"; then
    echo "$1 should have no $2"
    exit 1
  fi
}

"$helm" lint --strict relevo
check plain
has plain 'path: /readyz?exclude=disk' 'listener.http=0.0.0.0:9094'
check five --set replicas=5 --set clusterId=orders --set antiAffinity=hard
open=(--set external.allowAnonymous=true)
check outside "${open[@]}" --set external.enabled=true --set external.host=relevo.example.org
has_none outside 'mqtt'
check mqtt "${open[@]}" --set mqtt.enabled=true --set external.enabled=true --set external.host=relevo.example.org
has mqtt 'listener.mqtt: outside://0.0.0.0:1883' 'containerPort: 1883' 'targetPort: mqtt' 'nodePort: 31883'
refused 'set mqtt.enabled' --set 'settings.listener\.mqtt=x'
has_none plain 'archive|AWS_'
check archive --set archive.store=s3://logs/orders,archive.region=eu-west-1,archive.endpoint=http://s3:8333 \
  --set archive.credentialsSecret=keys,archive.encryptionSecret=sealed,serviceAccount.annotations.role=backup
has archive 'archive.store: "s3://logs/orders"' 'archive.s3.region: "eu-west-1"' 'archive.s3.endpoint: "http://s3:8333"' \
  'name: keys' 'key: AWS_SECRET_ACCESS_KEY' 'secretName: "sealed"' /etc/relevo-archive/secret 'role: backup'
check azure --set archive.store=azure://logs/orders,archive.endpoint=http://blobs:10000/a,archive.credentialsSecret=keys
has azure 'archive.azure.endpoint: "http://blobs:10000/a"' 'name: keys' 'key: AZURE_STORAGE_CONNECTION_STRING'
has_none azure 'archive.s3|AWS_'
refused 'need archive.store' --set archive.credentialsSecret=keys
refused 'must be s3://' --set archive.store=logs
refused 'must not have archive.store' --set 'archive.store=s3://logs,settings.archive\.store=x'
check monitored --set metrics.serviceMonitor.enabled=true --set settings.log\\.retention\\.ms=1000
has_none monitored 'PrometheusRule|grafana_dashboard'
check observed --set metrics.serviceMonitor.enabled=true --set metrics.prometheusRule.enabled=true \
  --set metrics.prometheusRule.labels.release=prometheus --set metrics.dashboards.enabled=true
holds observed ../observability/alerts.yml 2
for file in relevo/files/dashboards/*.json; do
  holds observed "$file" 4
done
check bare --set podDisruptionBudget.enabled=false --set serviceAccount.create=false --set antiAffinity=none
check secret --set clusterSecret.existing=orders-secret
has_none secret 'randAlphaNum|helm.sh/resource-policy'
has_none five 'scale-down|pre-upgrade'
check fewer --set replicas=4 --set scaleDownFrom=6
has fewer 'name: orders-scale-down'
# As after --reuse-values from a chart without these values.
check reused --set archive=null,mqtt=null,zones=null,upgrade=null,workers=null --set tls=null --set auth=null --set scaleDownFrom=4 \
  --set podSecurityContext=null,startupProbe=null,scaleDownJob=null,ipFamilies=null,ipFamilyPolicy=null
has reused 'fsGroup: 1000' 'runAsNonRoot: true' 'failureThreshold: 150'
has_none reused 'relevo-tls|SSL'
tls=(--set tls.secret=orders-tls)
logins=("${tls[@]}" --set auth.adminSecret=orders-admin)
oidc=(--set auth.oidc.jwksUrl=https://id.example.org/keys --set auth.oidc.issuer=https://id.example.org)
check encrypted "${tls[@]}" --set auth=null
has encrypted inside:SSL,outside:SSL RELEVO_CA
has_none encrypted 'subPath|password'
check secure "${logins[@]}" "${oidc[@]}" --set auth.oidc.audience=relevo --set auth.oidc.rolesClaim=groups
has secure inside:SASL_SSL,outside:SASL_SSL RELEVO_PASSWORD_FILE 'audience: "relevo"' 'roles.claim.name: "groups"'
check secure-job "${logins[@]}" --set scaleDownFrom=4 --show-only templates/scale-down.yaml
has secure-job RELEVO_CA RELEVO_PASSWORD_FILE orders-tls orders-admin
has_none secure-job tls.key
check provider "${logins[@]}" "${oidc[@]}" --set auth.oidc.audience=app,auth.oidc.audienceClaim=client_id \
  --set 'auth.oidc.caSecret=id-ca,extraEnv[0].name=TZ,extraEnv[0].value=UTC'
has provider 'claim.name: "client_id"' /etc/relevo-oidc/ca.crt 'secretName: "id-ca"' 'name: TZ' RELEVO_CA
check extras --set 'extraEnv[0].name=TZ,extraEnv[0].value=UTC,extraEnvFrom[0].secretRef.name=variables' \
  --set 'extraVolumes[0].name=keys,extraVolumes[0].configMap.name=jwks' \
  --set 'extraVolumeMounts[0].name=keys,extraVolumeMounts[0].mountPath=/keys' \
  --set podSecurityContext.runAsUser=1000660000,podSecurityContext.runAsGroup=0,startupProbe.failureThreshold=900 \
  --set scaleDownFrom=4,scaleDownJob.resources.limits.memory=300Mi
has extras 'name: TZ' 'name: variables' 'name: jwks' 'mountPath: /keys' 'runAsUser: 1000660000' 'runAsGroup: 0' \
  'failureThreshold: 900' 'memory: 300Mi'
has_none extras 'runAsUser: 1000$'
check openshift --set scaleDownFrom=4 \
  --set podSecurityContext.runAsUser=null,podSecurityContext.runAsGroup=null,podSecurityContext.fsGroup=null
has_none openshift '(runAsUser|runAsGroup|fsGroup):'
check ipv6 "${open[@]}" --set 'ipFamilies={IPv6,IPv4},mqtt.enabled=true,external.enabled=true,external.host=2001:db8::7'
has ipv6 'listener.http=[::]:9094' 'outside://[2001:db8::7]:' 'ipFamilyPolicy: RequireDualStack'
has_none ipv6 '0\.0\.0\.0'
has plain 'whenUnsatisfiable: ScheduleAnyway'
has_none plain 'ClusterRole|initContainers|RACK'
check zones --set zones.rackFrom=node,zones.spread=hard,upgrade.checkVersion=false
has zones 'kind: ClusterRoleBinding' 'cat /tmp/zone' DoNotSchedule
has_none zones 'kind: Job'
balanced=(--set external.enabled=true,external.type=LoadBalancer)
check balanced "${balanced[@]}" --set 'external.host=b{id}.example.org,external.annotations.dns=b{id}' \
  --set 'mqtt.enabled=true,external.sourceRanges={192.0.2.0/24},zones.rackFrom=pod'
has balanced 'outside://b${ordinal}.example.org:29092' '"dns":"b2"' '"dns":"bmqtt"' 192.0.2.0/24
has_none balanced '[nN]odePort'
check hosts "${logins[@]}" --set 'external.enabled=true,external.hosts={a.example.org,192.0.2.1,2001:db8::7}'
has hosts '2) host="[2001:db8::7]"' 'outside://$host:$((30190 + ordinal))'
refused 'its own name' "${balanced[@]}" --set external.host=example.org
refused 'for each broker' "${balanced[@]}" --set 'external.hosts={a,b,b}'
check workers "${logins[@]}" --show-only templates/workers.yaml --set 'workers.a.pipelines=name: a,workers.b.pipelines=name: b' \
  --set 'workers.b.replicas=0,workers.b.envFrom[0].secretRef.name=login,workers.b.files.own\.ts=code'
has workers orders-connect-a 'replicas: 0' RELEVO_CA 'name: login' 'own.ts: code'
has_none workers 'tls.key|orders-admin|name: relevo$'
refused 'needs tls.secret' --set auth.adminSecret=orders-admin
refused 'issuer and audience' "${logins[@]}" "${oidc[@]}"
refused 'must not have ssl.ca.location' "${tls[@]}" --set 'settings.ssl\.ca\.location=x'
refused 'at least 3' --set replicas=1
refused 'external.host' --set external.enabled=true
refused 'soft, hard or none' --set antiAffinity=very
for key in cluster.id node.id process.roles log.dir controller.quorum.voters listener.http listener.grpc advertised.grpc \
  listener.kafka advertised.kafka listener.any \
  inter.broker.listener.name cluster.listener.names cluster.secret.file; do
  refused "settings must not have $key: the chart sets it itself" --set-string "settings.${key//./\\.}=x"
done
refused "replica.* not allowed" --set replica=5
refused 'want integer' --set replicas=five
refused 'settings/log.: got object' --set settings.log.retention=1
echo "$checked renderings checked"
