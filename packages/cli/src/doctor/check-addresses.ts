/** The doctor's checks of the user's bootstrap addresses, and of the addresses that brokers advertise. */
import type { ListenerAddress } from '@relevo/rpc/gen/common/listeners';
import type { BrokerMetadata, NodeDescription } from '@relevo/rpc/gen/client/metadata';
import {
  nodesReachedByDoctor,
  type AddressProbeResults,
  type DoctorClusterFacts,
  type BootstrapBrokerClusterReport,
} from './facts.ts';
import { problemFinding, okFinding, type DoctorFinding, type ProblemAndFix } from './findings.ts';
import {
  connectionAdvice,
  ipConnectionResultsText,
  didProbeConnect,
  isLoopback,
  isRelevoNode,
  dnsFailureText,
  unexpectedServiceAdvice,
  unexpectedServiceText,
} from './troubles.ts';

type Severity = 'warn' | 'fail';

/** The name of a listener if the configuration does not name it. */
const DEFAULT_LISTENER = 'default';

// ------------------------------------------------------------------------------- given addresses

/** Reports whether each bootstrap address resolves in DNS, accepts connections and leads to a Relevo node. */
export function diagnoseBootstrapAddresses(facts: DoctorClusterFacts): DoctorFinding[] {
  const works = ({ metadata }: BootstrapBrokerClusterReport): boolean => metadata !== undefined;
  // One working address is enough: clients try one after another.
  const severity: Severity = facts.given.some(works) ? 'warn' : 'fail';
  return facts.given.flatMap((given) => {
    const address = facts.addresses.get(given.address);
    return address === undefined ? [] : judgeEntry(given, address, severity);
  });
}

function judgeEntry(
  given: BootstrapBrokerClusterReport,
  facts: AddressProbeResults,
  severity: Severity,
): DoctorFinding[] {
  const { address, endpoints } = facts;
  const noName = dnsFailureText(facts);
  if (noName !== undefined) {
    const change =
      'correct the name, or make it resolve here (DNS, /etc/hosts); names in a container network are ' +
      'only known inside it';
    return [problemFinding(severity, 'resolve', address, { found: noName, change })];
  }
  const resolved = okFinding('resolve', address, endpoints.map(({ ip }) => ip).join(', '));
  if (!endpoints.some(didProbeConnect)) {
    const found = ipConnectionResultsText(endpoints);
    const unconnected = problemFinding(severity, 'connect', address, {
      found,
      change: connectionAdvice(facts),
    });
    return [resolved, unconnected];
  }
  return [resolved, judgeEndpoints(facts), judgeService(given, facts, severity)];
}

/** For a host name with at least one working IP address, warns if connections to its other IPs time out. */
function judgeEndpoints({ address, endpoints, port }: AddressProbeResults): DoctorFinding {
  const found = ipConnectionResultsText(endpoints);
  const slow = endpoints.filter(({ connection }) => connection.kind === 'silent');
  if (slow.length === 0) return okFinding('connect', address, found);
  const change =
    `remove ${slow.map(({ ip }) => ip).join(', ')} from the DNS name, or open TCP port ${port} to ` +
    `it: clients that try it first have to wait for a timeout`;
  return problemFinding('warn', 'connect', address, { found, change });
}

function judgeService(
  given: BootstrapBrokerClusterReport,
  facts: AddressProbeResults,
  severity: Severity,
): DoctorFinding {
  const { address, service, answerers } = facts;
  if (service === undefined) return okFinding('service', address, 'not checked');
  if (service.kind === 'restricted') return judgeUndescribed(given, severity);
  if (service.kind !== 'relevo') {
    const [found, change] = [unexpectedServiceText(service), unexpectedServiceAdvice(service)];
    return problemFinding(severity, 'service', address, { found, change });
  }
  const { node } = service;
  if (given.metadata === undefined) {
    const why = node.unready === '' ? '' : ` (${node.unready})`;
    const found = `${nodeText(node)} answers, but returns no cluster metadata: ${given.refusal}${why}`;
    return problemFinding(severity, 'service', address, { found, change: uninformedAdvice(node) });
  }
  const ids = [...new Set([node.nodeId, ...answerers.map(({ nodeId }) => nodeId)])].toSorted(
    (a, b) => a - b,
  );
  if (ids.length > 1) {
    const found = `brokers ${ids.join(', ')} answer in turn; that is fine for a bootstrap address`;
    return okFinding('service', address, found);
  }
  if (!node.roles.includes('broker')) {
    const brokers = given.metadata.brokers.map((broker) => broker.address).join(', ');
    const found = `${nodeText(node)} answers; it has cluster metadata, but no records`;
    const change = `use the brokers as bootstrap addresses, to keep load off the controllers: ${brokers}`;
    return problemFinding('warn', 'service', address, { found, change });
  }
  const listener = node.advertised.length > 1 ? `, listener ${node.listener}` : '';
  return okFinding('service', address, `${nodeText(node)} of cluster ${node.clusterId}${listener}`);
}

function judgeUndescribed(
  { address, metadata, refusal }: BootstrapBrokerClusterReport,
  severity: Severity,
): DoctorFinding {
  if (metadata === undefined) {
    const found = `a Relevo broker answers, but returns no cluster metadata: ${refusal}`;
    return problemFinding(severity, 'service', address, {
      found,
      change: 'see the log of that broker',
    });
  }

  const skipped =
    'nodes, certificates and hidden topics are not checked without the rights of "acl allow --monitor"';
  return okFinding('service', address, `a broker of cluster ${metadata.clusterId}; ${skipped}`);
}

const nodeText = ({ nodeId, roles }: NodeDescription): string =>
  roles.includes('broker') ? `broker ${nodeId}` : `controller ${nodeId}, which is not a broker,`;

const uninformedAdvice = ({ nodeId, voters }: NodeDescription): string =>
  `see the log of node ${nodeId}: it must reach the controllers in its controller.quorum.voters ` +
  `(${voters.join(', ')}), and a majority of them must run`;

// ---------------------------------------------------------------------------- advertised addresses

interface Advertised {
  readonly broker: BrokerMetadata;
  /** The name of the listener for which the broker advertises this address, or '' if unknown. */
  readonly listener: string;
  readonly clusterId: string;
}

/** Checks the advertised broker addresses in the metadata that each bootstrap address has returned. */
export function diagnoseAdvertisedAddresses(facts: DoctorClusterFacts): DoctorFinding[] {
  const told = new Map<string, Advertised>();
  for (const { address, metadata } of facts.given) {
    const service = facts.addresses.get(address)?.service;
    const listener = service?.kind === 'relevo' ? service.node.listener : '';
    for (const broker of metadata?.brokers ?? []) {
      const { clusterId = '' } = metadata ?? {};
      const key = `${clusterId} ${broker.id} ${broker.address}`;
      if (!told.has(key)) told.set(key, { broker, listener, clusterId });
    }
  }
  const all = [...told.values()].sort((a, b) => a.broker.id - b.broker.id);
  return all.map((advertised) => judgeAdvertisedAddress(facts, all, advertised));
}

function judgeAdvertisedAddress(
  facts: DoctorClusterFacts,
  all: readonly Advertised[],
  advertised: Advertised,
): DoctorFinding {
  const { broker } = advertised;
  const subject = `broker ${broker.id} at ${broker.address}`;
  const address = facts.addresses.get(broker.address);
  const sharers = all.filter(
    (other) => other.broker.address === broker.address && other.broker.id !== broker.id,
  );
  if (address === undefined) return okFinding('advertised', subject, 'not checked');
  const wrong =
    (sharers.length > 0 ? sharedTrouble(facts, advertised, sharers) : undefined) ??
    reachTrouble(facts, advertised, address) ??
    identityTrouble(facts, advertised, address);
  // A fenced broker's bad address is only a warning: it leads no partitions that clients need.
  if (wrong !== undefined) {
    return problemFinding(broker.fenced ? 'warn' : 'fail', 'advertised', subject, wrong);
  }
  return judgeListener(advertised, subject, address);
}

function sharedTrouble(
  facts: DoctorClusterFacts,
  advertised: Advertised,
  sharers: readonly Advertised[],
): ProblemAndFix {
  const { broker } = advertised;
  const ids = [broker.id, ...sharers.map((other) => other.broker.id)].sort((a, b) => a - b);
  const found = `brokers ${ids.join(' and ')} advertise the same address`;
  const answering = answeringIds(facts.addresses.get(broker.address));
  const who =
    answering.length === 0
      ? 'no broker answers there'
      : `broker ${answering.join(', ')} answers there`;
  const change =
    answering.length === 1 && answering[0] === broker.id
      ? `the address is correct for this broker; change the address of ${others(ids, broker.id)}`
      : `give each broker its own address: ${setAdvertised(facts, advertised)}`;
  return { found: `${found}; ${who}`, change };
}

const others = (ids: readonly number[], id: number): string =>
  `broker ${ids.filter((other) => other !== id).join(', ')}`;

function reachTrouble(
  facts: DoctorClusterFacts,
  advertised: Advertised,
  address: AddressProbeResults,
): ProblemAndFix | undefined {
  const { broker } = advertised;
  const other = betterBeginning(facts, advertised);
  const own = setAdvertised(facts, advertised);
  const set = other === undefined ? own : `${other}; or ${own}`;
  const noName = dnsFailureText(address);
  const fenced = broker.fenced ? ', and the broker is fenced' : '';
  if (noName !== undefined) {
    const found = `${noName}${fenced}`;
    const change = broker.fenced
      ? `start broker ${broker.id}; the name of a container only resolves while it runs`
      : `${set}, or make ${address.host} resolve here (DNS, /etc/hosts); if it is the name of a container, it ` +
        `only resolves while that runs: start broker ${broker.id}`;
    return { found, change };
  }
  if (!address.endpoints.some(didProbeConnect)) {
    const found = `${ipConnectionResultsText(address.endpoints)}${fenced}`;
    return { found, change: unconnectedAdvice(address, broker, other, own) };
  }
  const { service } = address;
  if (service === undefined || isRelevoNode(service)) return undefined;
  const mayBeRight = ['mute', 'closes', 'handshake', 'login', 'unchecked'].includes(service.kind);
  const change = mayBeRight ? unexpectedServiceAdvice(service) : set;
  return { found: `${unexpectedServiceText(service)}${fenced}`, change };
}

/**
 * Returns advice for a broker that is unreachable at its advertised address. The caller supplies
 * two phrases: `other` suggests another bootstrap address, and `own` a new advertised address.
 */
function unconnectedAdvice(
  address: AddressProbeResults,
  { id, fenced }: BrokerMetadata,
  other: string | undefined,
  own: string,
): string {
  if (fenced) return `start broker ${id}`;
  const set = other === undefined ? own : `${other}; or ${own}`;
  const itself = isLoopback(address.host)
    ? `${address.host} always means the caller's own machine or container: ${set}`
    : set;
  // A refused connection more likely means that the broker is down than that its address is wrong.
  const refused = address.endpoints.some(({ connection }) => connection.kind === 'refused');
  if (refused) return `start broker ${id} if it is not running; otherwise ${itself}`;
  if (other !== undefined || isLoopback(address.host)) return itself;
  return `check that broker ${id} is running; ${connectionAdvice(address)}; or ${set}`;
}

/** Reports a problem if any connection to a broker's advertised address has reached a different broker. */
function identityTrouble(
  facts: DoctorClusterFacts,
  advertised: Advertised,
  address: AddressProbeResults,
): ProblemAndFix | undefined {
  const { broker, clusterId } = advertised;
  if (address.service?.kind !== 'relevo') return undefined;
  const foreign = clusterIds(address).filter((id) => id !== clusterId);
  const set = setAdvertised(facts, advertised);
  if (foreign.length > 0) {
    const found = `a broker of another cluster answers (${foreign.join(', ')}, not ${clusterId})`;
    return { found, change: set };
  }
  const ids = answeringIds(address);
  if (ids.length > 1) {
    const found = `brokers ${ids.join(', ')} answer in turn: it is a load balancer, or a DNS name with several addresses`;
    return { found, change: `give each broker its own address: ${set}` };
  }
  const [id] = ids;
  if (id === undefined || id === broker.id) return undefined;
  return { found: `broker ${id} answers there`, change: set };
}

function judgeListener(
  { broker, listener }: Advertised,
  subject: string,
  { service, endpoints }: AddressProbeResults,
): DoctorFinding {
  const slow = endpoints.filter((endpoint) => !didProbeConnect(endpoint));
  const also = slow.length === 0 ? '' : ` (${ipConnectionResultsText(endpoints)})`;
  if (service?.kind !== 'relevo') return okFinding('advertised', subject, `reachable${also}`);
  const { advertised } = service.node;
  const known = advertised.map((one) => one.listener);
  if (listener !== '' && !known.includes(listener)) {
    const found = `it has no listener "${listener}", only ${known.join(', ')}`;
    const change =
      `use the same listener names on all brokers: add ${listener}:// to listener.grpc and ` +
      `advertised.grpc of broker ${broker.id}`;
    return problemFinding('warn', 'advertised', subject, { found, change });
  }
  return okFinding('advertised', subject, `reachable, broker ${broker.id} answers${also}`);
}

const answeringIds = (address: AddressProbeResults | undefined): readonly number[] => {
  const first = address?.service?.kind === 'relevo' ? [address.service.node.nodeId] : [];
  const further = (address?.answerers ?? []).map(({ nodeId }) => nodeId);
  return [...new Set([...first, ...further])].sort((a, b) => a - b);
};

const clusterIds = ({ service, answerers }: AddressProbeResults): readonly string[] => {
  const first = service?.kind === 'relevo' ? [service.node.clusterId] : [];
  return [...new Set([...first, ...answerers.map(({ clusterId }) => clusterId)])];
};

// ------------------------------------------------------------------- names that are not advertised

/** Reports each bootstrap address that differs from the address that its broker advertises. */
export function diagnoseAddressMismatches(facts: DoctorClusterFacts): DoctorFinding[] {
  return facts.given.flatMap((given) => {
    const entry = facts.addresses.get(given.address);
    if (entry?.service?.kind !== 'relevo' || answeringIds(entry).length > 1) return [];
    const { node } = entry.service;
    const told = given.metadata?.brokers.find(({ id }) => id === node.nodeId);
    if (told === undefined || told.address === given.address) return [];
    return [judgeName(facts, given.address, node, told.address)];
  });
}

function judgeName(
  facts: DoctorClusterFacts,
  address: string,
  node: NodeDescription,
  advertised: string,
): DoctorFinding {
  const elsewhere = node.advertised.find(
    (one) => one.address === address && one.listener !== node.listener,
  );
  if (elsewhere !== undefined) {
    const found =
      `broker ${node.nodeId} advertises it for listener ${elsewhere.listener}, but it connects to ` +
      `listener ${node.listener}, which redirects clients to ${advertised}`;
    const change = `forward ${address} to the port that listener ${elsewhere.listener} of broker ${node.nodeId} has in its listener.grpc`;
    return problemFinding(
      leadsTo(facts, advertised, node.nodeId) ? 'warn' : 'fail',
      'advertised-name',
      address,
      { found, change },
    );
  }
  const sent = `broker ${node.nodeId} does not advertise this address. It redirects clients to ${advertised}`;
  const set = `advertised.grpc: ${withListener(node.advertised, node.listener, address)}`;
  if (leadsTo(facts, advertised, node.nodeId)) {
    const found = `${sent}, which is reachable from here (to keep clients at ${address}: ${set})`;
    return okFinding('advertised-name', address, found);
  }
  return problemFinding('fail', 'advertised-name', address, {
    found: `${sent}, but broker ${node.nodeId} cannot be reached there from this machine`,
    change: nameAdvice(facts, address, node),
  });
}

function nameAdvice(facts: DoctorClusterFacts, address: string, node: NodeDescription): string {
  const { nodeId, listener, advertised } = node;
  const set = `set advertised.grpc of broker ${nodeId} to ${withListener(advertised, listener, address)}`;
  const other = betterBeginning(facts, node);
  const advice = other === undefined ? set : `${other}; or ${set}`;
  if (!isForPeers(facts, node)) return advice;
  return (
    `${advice}, if the other brokers can reach it there too; otherwise add a separate listener for this ` +
    `network: NAME://0.0.0.0:PORT in listener.grpc, NAME://${address} in advertised.grpc`
  );
}

type OnListener = Pick<Advertised, 'clusterId' | 'listener'>;

/** Whether any node of the cluster uses this listener as its inter-broker listener. */
const isForPeers = (facts: DoctorClusterFacts, { clusterId, listener }: OnListener): boolean =>
  nodesReachedByDoctor(facts).some(
    ({ node }) => node.clusterId === clusterId && node.interBrokerListener === listener,
  );

/** Suggests another listener whose advertised address is reachable from here. */
function betterBeginning(
  facts: DoctorClusterFacts,
  { clusterId, listener }: OnListener,
): string | undefined {
  for (const looked of facts.addresses.values()) {
    if (looked.service?.kind !== 'relevo' || answeringIds(looked).length > 1) continue;
    const { node } = looked.service;
    if (node.clusterId !== clusterId || node.listener === listener) continue;
    const own = node.advertised.find((one) => one.listener === node.listener);
    if (own?.address !== looked.address) continue;
    return (
      `use ${looked.address} instead: it connects to listener ${node.listener}, whose advertised addresses ` +
      'are reachable from here'
    );
  }
  return undefined;
}

const leadsTo = (facts: DoctorClusterFacts, address: string, nodeId: number): boolean => {
  const looked = facts.addresses.get(address);
  if (!isRelevoNode(looked?.service)) return false;
  return answeringIds(looked).every((id) => id === nodeId);
};

/** Formats a value for the setting `advertised.grpc`, with the address of `listener` replaced by `address`. */
const withListener = (
  advertised: readonly ListenerAddress[],
  listener: string,
  address: string,
): string =>
  advertised
    .map((one) => (one.listener === listener ? { ...one, address } : one))
    .map((one) => (advertised.length > 1 ? `${one.listener}://${one.address}` : one.address))
    .join(', ');

/** Returns advice to fix a broker's `advertised.grpc`. It names a working address, if the doctor found one. */
function setAdvertised(
  facts: DoctorClusterFacts,
  { broker, listener, clusterId }: Advertised,
): string {
  const { id } = broker;
  for (const looked of facts.addresses.values()) {
    const ids = answeringIds(looked);
    if (looked.service?.kind !== 'relevo' || ids.length > 1 || ids[0] !== id) continue;
    const { node } = looked.service;
    if (node.clusterId !== clusterId || node.listener !== listener) continue;
    const value = withListener(node.advertised, listener, looked.address);
    const set = `set advertised.grpc of broker ${id} to ${value}, where it is reachable`;
    return isForPeers(facts, node) ? `${set}, if the other brokers can reach it there too` : set;
  }
  const who = isForPeers(facts, { clusterId, listener })
    ? 'clients on this machine and the other brokers'
    : 'clients on this machine';
  const named = listener === '' || listener === DEFAULT_LISTENER ? '' : `${listener}://`;
  return `set advertised.grpc of broker ${id} to ${named}HOST:PORT, an address where ${who} can reach it`;
}
