#!/usr/bin/env bash
# `node.sh start|stop NUMBER` switches a node on or off. It runs inside the cluster.
# A node is a kubelet and a containerd with their own processes, mounts and cgroups. All nodes share one network.
source "$(dirname "$0")/common.sh"

n=$2
home=$state/node-$n
address=10.244.0.$((10 + n))

start() {
  if first_process "node-$n" >/dev/null; then return; fi
  ip address replace "$address/16" dev cni0
  join_cgroups
  daemon "node-$n" setsid unshare --cgroup --mount --uts --pid --fork --kill-child --mount-proc "$0" boot "$n"
}

# The pods lose their network first, so that their peers get no reset, as after a power cut.
stop() {
  local pid
  pid=$(first_process "node-$n") || fail "node-$n does not run"
  nsenter --target "$pid" --mount --pid sh -c 'for pod in /run/netns/*; do nsenter --net="$pod" ip link set eth0 down || true; done'
  end_process "$pid"
}

boot() {
  local zones=(a b c)
  hostname "node-$n"
  make_mounts
  configure
  daemon "containerd-$n" containerd --config "$home/containerd.toml"
  within 60 ctr --address "$home/containerd.sock" --connect-timeout 1s version || fail "containerd does not answer"
  ctr --address "$home/containerd.sock" --namespace k8s.io images import --no-unpack "$state/pause.tar"
  daemon "kubelet-$n" kubelet --config "$home/kubelet.yaml" --kubeconfig "$KUBECONFIG" --node-ip "$address" \
    --node-labels "topology.kubernetes.io/zone=zone-${zones[(n - 1) % 3]}"
  reap_orphans
}

# The node's cgroups are below those of the cluster's starter, whose limits therefore hold for it.
join_cgroups() {
  local controllers path dir parent
  while IFS=: read -r _ controllers path; do
    parent=/sys/fs/cgroup/${controllers#name=}${path%/}
    [[ $controllers && -d $parent ]] || continue
    echo "$parent/$(basename "$state")" >>"$state/cgroups"
    for dir in "$parent/$(basename "$state")"{,"/node-$n"}; do
      mkdir -p "$dir"
      if [[ $controllers == cpuset ]]; then cat "$parent/cpuset.cpus" >"$dir/cpuset.cpus"; cat "$parent/cpuset.mems" >"$dir/cpuset.mems"; fi
    done
    # Each node weighs as much as one other program of the machine.
    if [[ -f $dir/cpu.shares ]]; then echo $((1024 * nodes)) >"$dir/../cpu.shares"; fi
    echo $$ >"$dir/cgroup.procs"
  done <<<"$(cat /proc/1/cgroup)"
}

make_mounts() {
  local controllers dir setting
  umount --recursive /sys/fs/cgroup
  mount -t tmpfs tmpfs /sys/fs/cgroup
  for controllers in $(cut -d: -f2 /proc/self/cgroup); do
    dir=/sys/fs/cgroup/${controllers#name=}
    mkdir "$dir"
    if [[ $controllers == name=* ]]; then mount -t cgroup -o "none,$controllers" cgroup "$dir"; else mount -t cgroup -o "$controllers" cgroup "$dir"; fi
  done
  mkdir -p "$home"/{lib,log,cni}
  mount --bind "$home/lib" /var/lib
  mount --bind "$home/log" /var/log
  mount -t tmpfs tmpfs /run
  # A kubelet sets these for the whole machine unless they have its values. It sees files with those values instead.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    echo "${setting#*=}" >"/run/${setting//\//.}"
    mount --bind -o ro "/run/${setting//\//.}" "/proc/sys/${setting%=*}"
  done
  mount --make-rshared /
}

configure() {
  cat >"$home/cni/10-bridge.conflist" <<END
{ "cniVersion": "1.0.0", "name": "pods", "plugins": [{ "type": "bridge", "bridge": "cni0", "hairpinMode": true,
  "ipam": { "type": "host-local", "routes": [{ "dst": "0.0.0.0/0", "gw": "$gateway" }],
    "ranges": [[{ "subnet": "10.244.0.0/16", "rangeStart": "10.244.$n.2", "rangeEnd": "10.244.$n.254", "gateway": "$gateway" }]] } }] }
END
  cat >"$home/containerd.toml" <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
grpc.address = "$home/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "$pause"
restrict_oom_score_adj = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$home/cni" }
END
  cat >"$home/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$home/containerd.sock
address: $address
healthzPort: 0
nodeLeaseDurationSeconds: 20
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
clusterDomain: cluster.local
clusterDNS: [$gateway]
resolvConf: ''
cgroupDriver: cgroupfs
protectKernelDefaults: true
oomScoreAdj: $(cat /proc/self/oom_score_adj)
failSwapOn: false
makeIPTablesUtilChains: false
volumePluginDir: $home/plugins
# No registry could give an image back, and the disk is shared.
imageGCHighThresholdPercent: 100
evictionHard: { memory.available: 100Mi }
END
}

case $1 in
  start | stop) assert_inside; "$1" ;;
  boot) (($$ == 1)) || fail "use: node.sh start"; boot ;;
  *) fail "usage: node.sh start|stop NUMBER" ;;
esac
