/** Options, dependencies and status of a `RaftDriver`. */
import { brokerId } from '@relevo/base/ids';
import type { BrokerId, LogIndex, Term, Uuid } from '@relevo/base/ids';
import type { Ports } from '@relevo/base/ports';
import { QUORUM_DIRECTORY } from '@relevo/log/files/file-names';
import { LogError } from '@relevo/log/files/log-error';
import { makeConfiguration, withAddresses } from '@relevo/raft/configuration';
import type { Configuration } from '@relevo/raft/configuration';
import type { RaftOptions } from '@relevo/raft/options';
import type { PeerStatus } from '@relevo/raft/raft-node';
import type { RoleName } from '@relevo/raft/ready';
import { UNPINNED } from '@relevo/raft/replica-key';
import type { LocalHealthDeps } from '@relevo/base/local-health';
import type { QuorumMembers } from '@relevo/rpc/gen/cluster/discovery';
import type { ContentChecks } from './content-check.ts';

/** A committed entry for the state machine: `data` is empty for internal entries of Raft. */
export interface AppliedEntry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly data: Uint8Array;
}

export interface QuorumLeadership {
  /** True if this node leads and has applied an entry of its own term, and so everything committed before. */
  readonly isLeader: boolean;
  readonly term: Term;
  /** Undefined while no leader is known. */
  readonly leaderId: BrokerId | undefined;
}

/**
 * The ports, and the callbacks of the state machine. They may call the quorum; they must not throw.
 */
export interface RaftDriverDeps extends LocalHealthDeps, ContentChecks, Omit<Ports, 'hmacSha256'> {
  /** Applies entries, in order and without gaps. They must be applied when it returns. */
  readonly onCommitted: (entries: readonly AppliedEntry[]) => void;
  /** Replaces the state machine's state with a snapshot that covers the entries up to `index`. */
  readonly restoreSnapshot: (bytes: Uint8Array, index: LogIndex) => void;
  /** Encodes the state as it is at the time of the call. A large state may take several event loop turns. */
  readonly takeSnapshot: () => Uint8Array | Promise<Uint8Array>;
  /** Whether the state machine has got entries after `index` from another node. Default: never. */
  readonly isAheadOf?: (index: LogIndex) => boolean;
  /** Called at each message from a voter, with the age of the running write, or 0 if there is none. */
  readonly onWriting?: (forMs: number) => void;
  readonly onLeadership: (leadership: QuorumLeadership) => void;
  /** The quorum has stopped because of a disk error or a bug. The process should exit. */
  readonly onFailure?: (error: unknown) => void;
  /** The node's own record of the voters. Default: only the configured voters and the log's members are known. */
  readonly known?: VoterAddresses;
  /** Whether all nodes understand observers and `Intents`. Default: they do not. */
  readonly hasObservers?: () => boolean;
}

export interface RaftDriverOptions {
  readonly nodeId: BrokerId;
  readonly clusterId: string;
  /** The id of the data directory; a new voter uses it as its own. */
  readonly directoryId: Uuid;
  /** The data directory; the quorum uses `quorum` in it. */
  readonly directory: string;
  /** The founders of a new cluster; later the log defines the members. */
  readonly voters: readonly { readonly id: number; readonly address: string }[];
  /** host:port of this node, if it is not among `voters`. */
  readonly address?: string;
  /** The cluster exists, so this node does not found one even if it is among `voters`. Default: false. */
  readonly joins?: boolean;
  /** The ids of the node's starts on this data directory, oldest first, up to the current one. Default: unknown. */
  readonly incarnations?: readonly string[];
  /**
   * An operator has decided that this voter founds the cluster alone, or continues alone with its
   * log: the others are gone for good, or have no data. Ignored if another voter answers that it
   * has a log. Default: false.
   */
  readonly forceNewCluster?: boolean;
  /**
   * The data directory has partitions, so the node has been part of a cluster. Without the files of
   * its voter, it has lost them, and does not found a new one. Default: false.
   */
  readonly hasPartitions?: boolean;
  /**
   * A follower waits between this and twice this for its leader before it starts an election.
   * Default: 500.
   */
  readonly electionTimeoutMs?: number;
  /** Default: 100; at most a third of the election timeout is used. */
  readonly heartbeatIntervalMs?: number;
  /** A snapshot is taken after this many entries. Default: 10,000. */
  readonly snapshotEntries?: number;
  /** A snapshot is also taken after this many bytes of entries. Default: the last one's size, at least 2 MiB. */
  readonly snapshotBytes?: number;
  /** A voter that comes back with another disk is replaced after this time. Default: 3,000. */
  readonly wipedVoterDelayMs?: number;
  /** Settings for checking the voter's files in the background. Default: they are only checked at the start. */
  readonly scrub?: QuorumScrubOptions;
}

export interface QuorumScrubOptions {
  /** `log.scrub.interval.ms`; 0: off. */
  readonly intervalMs: number;
  /** `log.scrub.io.max.bytes.per.second`. */
  readonly bytesPerSecond: number;
}

export interface QuorumStatus {
  readonly nodeId: BrokerId;
  readonly role: RoleName | 'stopped';
  /** As last reported by `onLeadership`. */
  readonly isLeader: boolean;
  readonly term: Term;
  readonly leaderId: BrokerId | undefined;
  readonly leaderAddress: string | undefined;
  readonly commitIndex: LogIndex;
  readonly appliedIndex: LogIndex;
  readonly lastIndex: LogIndex;
  readonly configuration: Configuration;
  /** `configuration` is not committed yet. */
  readonly isChangePending: boolean;
  /** Empty unless this node leads. */
  readonly peers: readonly QuorumPeer[];
}

export interface QuorumPeer extends PeerStatus {
  /** How long ago the leader last heard from this peer. */
  readonly silentForMs: number;
}

/** Builds the error for files restored from an old backup. `later` is a run of this node that `peer` has seen. */
export function olderCopy(
  { directory, incarnations }: RaftDriverOptions,
  peer: BrokerId,
  later: string,
): LogError {
  const knows = `voter ${peer} knows a later start. Votes and entries since then are missing: `;
  const message =
    incarnations?.includes(later) === true
      ? `${directory}/${QUORUM_DIRECTORY} is an older copy of this voter's files: ${knows}delete ` +
        `${directory}/${QUORUM_DIRECTORY} and start the broker again; it copies the log from the others`
      : `${directory} is an older copy of this broker's data directory: ${knows}restore the newest copy ` +
        'if there is one; otherwise start the broker with an empty directory, and it joins again and copies ' +
        'its replicas from the others (partitions without another replica are lost)';
  return new LogError('foreign', message);
}

const DEFAULT_ELECTION_MS = 500;
const DEFAULT_HEARTBEAT_MS = 100;
/** The bytes of entries that are sent or applied at a time. That is about the changes of 6,000 partitions. */
export const SLICE_BYTES: number = 256 * 2 ** 10;

/** Options for the Raft core; the rest keeps its defaults. */
export function raftOptions(options: RaftDriverOptions): Partial<RaftOptions> {
  const minMs = options.electionTimeoutMs ?? DEFAULT_ELECTION_MS;
  return {
    election: { minMs, maxMs: 2 * minMs },
    heartbeatMs: Math.min(options.heartbeatIntervalMs ?? DEFAULT_HEARTBEAT_MS, minMs / 3),
    checkQuorumMs: 2 * minMs,
    transferTimeoutMs: 2 * minMs,
    appendBytesMax: SLICE_BYTES,
    committedBytesMax: SLICE_BYTES,
  };
}

/**
 * Returns the multiplier for the election timeout on a stalling node. `factor` is reduced if the
 * configured timeout is already long, because one split vote could otherwise cost minutes.
 */
export function timeoutFactorFor(options: RaftDriverOptions, factor: number): number {
  const share = DEFAULT_ELECTION_MS / (options.electionTimeoutMs ?? DEFAULT_ELECTION_MS);
  return Math.max(1, factor * Math.min(1, share));
}

/** The members with the addresses in use. Until the cluster is founded: the configured voters. */
export function shownMembers(
  known: Configuration | undefined,
  { voters }: RaftDriverOptions,
  addressOf: (id: BrokerId) => string | undefined,
): Configuration {
  if (known !== undefined && known.voters.length > 0) return withAddresses(known, addressOf);
  return makeConfiguration(
    voters.map(({ id, address }) => ({ id: brokerId(id), directoryId: UNPINNED, address })),
  );
}

/** Where the node keeps the addresses of the voters. */
export interface VoterAddresses {
  voters(): QuorumMembers['voters'];
  /** The known voters, plus the nodes that other nodes have reported as voters. */
  candidates(): QuorumMembers['voters'];
  learn(members: QuorumMembers): void;
}
