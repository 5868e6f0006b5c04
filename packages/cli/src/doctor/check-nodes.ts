/** Checks each broker: whether it is ready, its version, its clock, its round-trip time. */
import { escapeControlCharacters } from '@relevo/base/printable';
import type { BrokerMetadata } from '@relevo/rpc/gen/client/metadata';
import {
  nodesReachedByDoctor,
  firstBootstrapMetadata,
  type DoctorClusterFacts,
  type DoctorReachedNode,
  type ClockSample,
} from './facts.ts';
import { problemFinding, okFinding, type DoctorFinding } from './findings.ts';
import { formatCountWithNoun } from '../units.ts';

/**
 * The clock skew that causes a warning; NTP stays well below it. Retention and lookups by time
 * depend on timestamps from both producers and, with LogAppendTime, brokers.
 */
const SKEW_WARN_MS = 500;
const SKEW_FAIL_MS = 10_000;
/** A round-trip time above this causes a warning. A write with acks=all takes at least two round trips. */
const ROUND_TRIP_WARN_MS = 100;

// ----------------------------------------------------------------------------------------- serving

export function diagnoseBrokers(facts: DoctorClusterFacts): DoctorFinding[] {
  const brokers = firstBootstrapMetadata(facts)?.brokers ?? [];
  if (brokers.length === 0) return [];
  const nodes = nodesReachedByDoctor(facts);
  const findings = brokers
    .toSorted((a, b) => a.id - b.id)
    .flatMap((broker) => {
      const unready = nodes.find(({ node }) => node.nodeId === broker.id)?.node.unready;
      return judgeBroker(broker, unready);
    });
  findings.push(...judgeDegraded(facts));
  const offline = nodes
    .filter(({ node }) => node.offlineReplicas.length > 0)
    .map(({ node }) => {
      const found = `offline replicas: ${node.offlineReplicas.join('; ')}`;
      const change = `see its log ("a replica is offline") for what to do about each`;
      return problemFinding('warn', 'brokers', `broker ${node.nodeId}`, { found, change });
    });
  if (findings.length + offline.length > 0) return [...findings, ...offline];
  return [
    okFinding(
      'brokers',
      'cluster',
      `${formatCountWithNoun(brokers.length, 'broker')}, none fenced`,
    ),
  ];
}

function judgeDegraded({ given }: DoctorClusterFacts): DoctorFinding[] {
  const brokers = given.find(({ cluster }) => cluster !== undefined)?.cluster?.brokers ?? [];
  return brokers
    .filter(({ degradation }) => degradation !== '')
    .map(({ id, degradation }) =>
      problemFinding('warn', 'brokers', `broker ${id}`, {
        found: `degraded: ${escapeControlCharacters(degradation)}`,
        change:
          'unless this is maintenance, check its disk, network and machine; stop no other broker meanwhile',
      }),
    );
}

/** Reports a fenced or unready broker. `unready` is its reason: '' if it is ready, undefined if unreachable. */
function judgeBroker({ id, fenced }: BrokerMetadata, unready: string | undefined): DoctorFinding[] {
  const subject = `broker ${id}`;
  if (fenced) {
    const said = unready === undefined || unready === '' ? '' : ` (${unready})`;
    const found = `fenced, so it leads no partitions${said}`;
    const change =
      unready === undefined
        ? `start it, or see its log: it has been silent for longer than broker.session.timeout.ms`
        : `see its log: it answers here, but it is starting, stopping or cut off from the controllers`;
    return [problemFinding('warn', 'brokers', subject, { found, change })];
  }
  if (unready === undefined || unready === '') return [];
  const found = `not ready: ${unready}`;
  const change = `see the log of broker ${id} and its /readyz (listener.http)`;
  return [problemFinding('fail', 'brokers', subject, { found, change })];
}

// ---------------------------------------------------------------------------------------- versions

export function diagnoseNodeVersions(facts: DoctorClusterFacts): DoctorFinding[] {
  const nodes = nodesReachedByDoctor(facts);
  const byVersion = Map.groupBy(nodes, ({ node }) => node.version);
  if (byVersion.size === 0) return [];
  const told = [...byVersion]
    .map(([version, who]) => `${version} (${who.map(({ node }) => node.nodeId).join(', ')})`)
    .join(', ');
  const found = `brokers ${told}; this program ${facts.version}`;
  if (byVersion.size > 1) {
    const change = 'finish the rolling upgrade: bring all brokers to the same version';
    return [problemFinding('warn', 'version', 'cluster', { found, change })];
  }
  if (byVersion.has(facts.version)) return [okFinding('version', 'cluster', found)];
  const change = "use clients with the brokers' version, or upgrade the brokers";
  return [problemFinding('warn', 'version', 'cluster', { found, change })];
}

// ------------------------------------------------------------------------------------------ clocks

export interface ClockSkew {
  /** How far the broker's clock is ahead of this machine's; negative: behind. */
  readonly offsetMs: number;
  /** The maximum error of `offsetMs`, in either direction. */
  readonly uncertaintyMs: number;
}

/**
 * Estimates a broker's clock skew as NTP does: it takes the call with the shortest round trip, and
 * assumes that the broker read its clock halfway through that call.
 */
export function estimateClockSkew(samples: readonly ClockSample[]): ClockSkew | undefined {
  const [best] = samples.toSorted((a, b) => a.roundTripMs - b.roundTripMs);
  if (best === undefined) return undefined;
  const { sentMs, roundTripMs, node } = best;
  return {
    offsetMs: Math.round(node.clockMs - (sentMs + roundTripMs / 2)),
    // Add 1 ms for rounding, because both machines' clocks are read in whole milliseconds.
    uncertaintyMs: Math.ceil(roundTripMs / 2) + 1,
  };
}

export function diagnoseClockSkew(facts: DoctorClusterFacts): DoctorFinding[] {
  const skews = nodesReachedByDoctor(facts).flatMap(({ node, samples }) => {
    const skew = estimateClockSkew(samples);
    return skew === undefined ? [] : [{ id: node.nodeId, skew }];
  });
  const offsets = skews.map(({ skew }) => skew.offsetMs);
  const apart = Math.max(...offsets) - Math.min(...offsets);
  const ours = skews.length > 1 && apart <= SKEW_WARN_MS;
  const reported = judgeReportedClocks(facts);
  const measured = skews.filter(({ id }) => !reported.has(id));
  return [...reported.values(), ...measured.map(({ id, skew }) => judgeClock(id, skew, ours))];
}

/**
 * Returns a finding for each clock that the nodes themselves take for wrong. Their reports do not
 * depend on this machine's clock, and cover controllers that clients cannot reach.
 */
function judgeReportedClocks(facts: DoctorClusterFacts): Map<number, DoctorFinding> {
  const brokers = firstBootstrapMetadata(facts)?.brokers ?? [];
  const reports = nodesReachedByDoctor(facts).flatMap(({ node }) => node.wrongClocks);
  return new Map(
    reports.map(({ nodeId, problem, advice }) => {
      const subject = `${brokers.some(({ id }) => id === nodeId) ? 'broker' : 'node'} ${nodeId}`;
      const text = {
        found: escapeControlCharacters(problem),
        change: escapeControlCharacters(advice),
      };
      return [nodeId, problemFinding('fail', 'clock', subject, text)];
    }),
  );
}

/** Reports a broker's clock skew. Set `ours` if all brokers' clocks agree, to blame this machine's clock instead. */
function judgeClock(
  id: number,
  { offsetMs, uncertaintyMs }: ClockSkew,
  ours: boolean,
): DoctorFinding {
  const subject = `broker ${id}`;
  const size = Math.abs(offsetMs);
  const way = offsetMs < 0 ? 'behind' : 'ahead of';
  const found =
    size <= uncertaintyMs
      ? `its clock matches this machine's within ${uncertaintyMs} ms`
      : `its clock is ${size} ms ${way} this machine's (±${uncertaintyMs} ms)`;
  const certain = size - uncertaintyMs;
  if (certain <= SKEW_WARN_MS) return okFinding('clock', subject, found);
  const change = ours
    ? "the brokers agree with each other: correct this machine's clock (NTP)"
    : `synchronize the clock of broker ${id}'s machine with NTP (chrony, systemd-timesyncd)`;
  return problemFinding(certain > SKEW_FAIL_MS ? 'fail' : 'warn', 'clock', subject, {
    found,
    change,
  });
}

// ------------------------------------------------------------------------------------- round trips

export const diagnoseRoundTripTimes = (facts: DoctorClusterFacts): DoctorFinding[] =>
  nodesReachedByDoctor(facts).flatMap((known) => judgeRoundTrip(known));

function judgeRoundTrip({ address, node, samples }: DoctorReachedNode): DoctorFinding[] {
  const sorted = samples.map(({ roundTripMs }) => roundTripMs).sort((a, b) => a - b);
  const [min] = sorted;
  const median = sorted[Math.floor(sorted.length / 2)];
  if (min === undefined || median === undefined) return [];
  const subject = `broker ${node.nodeId} at ${address}`;
  const calls = formatCountWithNoun(sorted.length, 'call');
  const found = `minimum ${figure(min)}, median ${figure(median)} of ${calls}`;
  if (median <= ROUND_TRIP_WARN_MS) return [okFinding('round-trip', subject, found)];
  const change =
    'run clients closer to the brokers, or check the load of the network and the broker';
  return [problemFinding('warn', 'round-trip', subject, { found, change })];
}

const figure = (ms: number): string => `${ms.toFixed(ms < 10 ? 1 : 0)} ms`;
