# Writes the zone of the pod's node to /tmp/zone.
NODE_EXTRA_CA_CERTS=/etc/relevo-api/ca.crt exec node --input-type=module -e '
  import { readFileSync, writeFileSync } from "node:fs";
  const name = process.env.NODE_NAME;
  const response = await fetch(`https://kubernetes.default.svc/api/v1/nodes/${name}`, {
    headers: { authorization: `Bearer ${readFileSync("/etc/relevo-api/token")}` },
    signal: AbortSignal.timeout(10000),
  });
  if (!response.ok) throw new Error(`cannot read the node ${name}: ${await response.text()}`);
  const label = "topology.kubernetes.io/zone";
  const zone = (await response.json()).metadata.labels?.[label];
  if (!zone) throw new Error(`the node ${name} has no label ${label}: add it, or set zones.rackFrom=none`);
  writeFileSync("/tmp/zone", zone);
'
