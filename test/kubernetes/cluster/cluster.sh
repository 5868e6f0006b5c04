#!/usr/bin/env bash
# A real Kubernetes on one machine, in network, mount and PID namespaces of its own.
#
#   cluster.sh up FOLDER         start it, with Kubernetes, etcd, CoreDNS and Helm from that folder
#   cluster.sh is-running
#   cluster.sh load IMAGE        copy an image from Docker to every node
#   cluster.sh exec COMMAND...   run kubectl, helm or a client in the cluster's network
#   cluster.sh down              end every process, and remove all state
source "$(dirname "$0")/common.sh"

up() {
  local program
  ! first_process cluster >/dev/null || fail "it runs already"
  [[ -d /sys/fs/cgroup/memory ]] || fail "this machine has cgroup v2, and the nodes need v1"
  for program in containerd runc iptables conntrack ip pgrep openssl curl /bin/busybox /usr/lib/cni/bridge; do
    command -v $program >/dev/null || fail "$program is missing: run apt-get install $(xargs <"$scripts/debian-packages")"
  done
  down
  mkdir -m 700 "$state"
  mkdir "$state/logs" "$state/bin"
  ln -s "$1"/{kube*,etcd,coredns,helm} "$state/bin"
  daemon cluster setsid unshare --net --mount --pid --fork --kill-child --mount-proc "$scripts/control-plane.sh"
  within 400 eval '[[ -e $state/ready || ! -e /proc/$! ]]' || true
  [[ -e $state/ready ]] || fail "it has not started: $(tail -n 5 "$state"/logs/*)"
}

down() {
  local pid dir
  [[ -d $state/logs ]] || return 0
  if pid=$(first_process cluster); then end_process "$pid"; fi
  for dir in $(sort -u "$state/cgroups" 2>/dev/null); do
    [[ ! -d $dir ]] || within 20 find "$dir" -depth -type d -delete || fail "could not remove the cgroup $dir"
  done
  rm -rf --one-file-system "$state"
}

load() {
  local loaded
  loaded="$1 $(docker image inspect --format '{{.Id}}' "$1")"
  if grep -qsxF "$loaded" "$state/images"; then return; fi
  docker save --output "$state/image.tar" "$1"
  printf '%s\0' "$state"/node-*/containerd.sock |
    xargs -0 -P $nodes -I {} ctr --address {} --namespace k8s.io images import "$state/image.tar" >/dev/null
  rm "$state/image.tar"
  echo "$loaded" >>"$state/images"
}

inside() {
  local pid
  pid=$(first_process cluster) || fail "it does not run: start it with npm run suite -- kubernetes --keep"
  NODE_EXTRA_CA_CERTS=$state/api.crt exec nsenter --target "$pid" --net --mount --pid --wdns="$PWD" "$@"
}

((EUID == 0)) || fail "it needs root"
case ${1:-} in
  up | down | load) "$@" ;;
  is-running) first_process cluster >/dev/null ;;
  exec) inside "${@:2}" ;;
  *) fail "usage:$(sed -n '3,8s/^#//p' "$0")" ;;
esac
