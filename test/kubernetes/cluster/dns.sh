#!/usr/bin/env bash
# `dns.sh SECONDS` starts or restarts CoreDNS, which then caches names for that long. It runs inside the cluster.
source "$(dirname "$0")/common.sh"

assert_inside
if grep -qsx " *ttl $1" "$state/Corefile"; then exit; fi
cat >"$state/Corefile" <<END
cluster.local:53 {
  bind $gateway
  errors
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG local
    ttl $1
  }
  cache $1
}
.:53 {
  bind $gateway
  template ANY ANY {
    rcode NXDOMAIN
  }
}
END
if [[ -f $state/dns.pid ]]; then end_process "$(cat "$state/dns.pid")"; fi
daemon dns setsid coredns -conf "$state/Corefile"
within 60 getent hosts kubernetes.default.svc.cluster.local || fail "CoreDNS does not answer"
