#!/usr/bin/env bash
# The first process of the cluster's namespaces. Its addresses, firewall rules and net.* settings are not the machine's.
source "$(dirname "$0")/common.sh"

# Busybox is the image that holds each pod's namespaces, because there may be no registry.
make_pause_image() {
  local dir=$state/pause applet
  mkdir -p "$dir/root/bin"
  cp /bin/busybox "$dir/root/bin/"
  for applet in $(/bin/busybox --list); do [[ $applet == busybox ]] || ln -s busybox "$dir/root/bin/$applet"; done
  tar -C "$dir/root" -cf "$dir/layer.tar" .
  printf '{"architecture":"%s","os":"linux","config":{"Env":["PATH=/bin"],"Cmd":["sleep","2147483647"]},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
    "$(dpkg --print-architecture)" "$(sha256sum <"$dir/layer.tar" | cut -c1-64)" >"$dir/config.json"
  echo "[{\"Config\":\"config.json\",\"RepoTags\":[\"$pause\"],\"Layers\":[\"layer.tar\"]}]" >"$dir/manifest.json"
  tar -C "$dir" -cf "$state/pause.tar" manifest.json config.json layer.tar
  rm -r "$dir"
}

make_credentials() {
  local token
  token=$(openssl rand -hex 16)
  openssl genrsa -out "$state/accounts.key" 2048 2>/dev/null
  openssl req -x509 -newkey rsa:2048 -nodes -days 365 -subj /CN=kubernetes -keyout "$state/api.key" -out "$state/api.crt" \
    -addext "subjectAltName=IP:$gateway,IP:10.96.0.1,DNS:kubernetes.default.svc" 2>/dev/null
  echo "$token" >"$state/token"
  echo "$token,admin,1,system:masters" >"$state/tokens"
  (umask 077 && cat >"$KUBECONFIG") <<END
apiVersion: v1
kind: Config
current-context: local
clusters: [{ name: local, cluster: { server: 'https://$gateway:6443', certificate-authority: $state/api.crt } }]
users: [{ name: admin, user: { token: '$token' } }]
contexts: [{ name: local, context: { cluster: local, user: admin } }]
END
}

make_network() {
  mount -t tmpfs tmpfs /run
  printf 'nameserver %s\nsearch default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n' $gateway >"$state/resolv.conf"
  mount --bind "$state/resolv.conf" /etc/resolv.conf
  ip link set lo up
  ip link add cni0 address 02:00:0a:f4:00:01 type bridge
  ip address add $gateway/16 dev cni0
  ip link set cni0 up
  ip route add default dev cni0
  sysctl -qw net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1
}

start_kubernetes() {
  daemon etcd etcd --data-dir "$state/etcd" --unsafe-no-fsync
  daemon api kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $gateway --service-cluster-ip-range 10.96.0.0/16 \
    --tls-cert-file "$state/api.crt" --tls-private-key-file "$state/api.key" --token-auth-file "$state/tokens" --authorization-mode RBAC \
    --service-account-issuer https://kubernetes.default.svc --service-account-key-file "$state/accounts.key" \
    --service-account-signing-key-file "$state/accounts.key" --kubelet-preferred-address-types InternalIP --allow-privileged
  within 180 api /readyz || fail "the API server does not answer"
  daemon controllers kube-controller-manager --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false --root-ca-file "$state/api.crt" \
    --service-account-private-key-file "$state/accounts.key" --flex-volume-plugin-dir "$state/plugins" --node-monitor-grace-period 20s
  daemon scheduler kube-scheduler --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false
  # The zeros leave the machine's connection tracking as it is.
  daemon proxy kube-proxy --kubeconfig "$KUBECONFIG" --hostname-override node-1 --cluster-cidr 10.244.0.0/16 --proxy-mode iptables --oom-score-adj "$(cat /proc/self/oom_score_adj)" \
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
}

assert_inside
make_credentials
make_pause_image
make_network
start_kubernetes
for n in $(seq $nodes); do "$scripts/node.sh" start "$n"; done
"$scripts/dns.sh" 5
for n in $(seq $nodes); do
  within 120 eval "api /api/v1/nodes/node-$n | grep KubeletReady" || fail "node-$n is not ready"
done
within 120 api /api/v1/namespaces/default/serviceaccounts/default || fail "the controller manager does not work"
touch "$state/ready"
reap_orphans
