# The variables and functions that the cluster's scripts share.
set -euo pipefail
scripts=$(dirname "$(readlink -f "$0")")
state=${CLUSTER_STATE:-${TMPDIR:-/tmp}/relevo-test-kubernetes}
nodes=3
gateway=10.244.0.1
pause=localhost/pause:local
export CLUSTER_STATE=$state KUBECONFIG=$state/kubeconfig PATH=$state/bin:$PATH:/usr/sbin:/sbin
export HELM_CACHE_HOME=$state/helm HELM_CONFIG_HOME=$state/helm HELM_DATA_HOME=$state/helm KUBECACHEDIR=$state/cache
unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY

fail() {
  echo "cluster: $*" >&2
  exit 1
}

# `within SECONDS COMMAND...` repeats the command until it succeeds.
within() {
  local end=$((SECONDS + $1))
  shift
  until "$@" >/dev/null 2>&1; do
    ((SECONDS < end)) || return 1
    sleep 1
  done
}

# `daemon NAME COMMAND...` starts a program in the background, and records its process id.
daemon() {
  local name=$1
  shift
  "$@" >>"$state/logs/$name.log" 2>&1 </dev/null &
  echo $! >"$state/$name.pid"
}

# Prints the first process of a daemon's PID namespace. When it ends, the kernel ends all others there.
first_process() {
  local pid
  pid=$(pgrep -P "$(cat "$state/$1.pid" 2>/dev/null)" 2>/dev/null) &&
    grep -qzxF "CLUSTER_STATE=$state" "/proc/$pid/environ" && echo "$pid"
}

end_process() {
  kill -KILL "$1"
  within 60 test ! -e "/proc/$1" || fail "process $1 does not end"
}

api() { curl -sf --max-time 5 --cacert "$state/api.crt" --oauth2-bearer "$(cat "$state/token")" "https://$gateway:6443$1"; }

# The first process of a PID namespace inherits the processes whose parent has ended.
reap_orphans() { while :; do sleep 3600 & wait $!; done; }

# Outside, a script would change the machine's network, and the recorded process ids would name other processes.
assert_inside() { grep -qzF /control-plane.sh /proc/1/cmdline || fail "run this through: cluster.sh exec"; }
