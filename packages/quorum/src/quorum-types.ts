/** Options, dependencies and status of a `RaftDriver`. */
import { brokerId } from '@relevo/base/ids';
import type { BrokerId, LogIndex, Term, Uuid } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { QUORUM_DIRECTORY } from '@relevo/log/files/file-names';
import { LogError } from '@relevo/log/files/log-error';
import { makeRaftConfiguration, withRaftMemberAddresses } from '@relevo/raft/configuration';
import type { RaftConfiguration } from '@relevo/raft/configuration';
import type { RaftOptions } from '@relevo/raft/options';
import type { RaftPeerStatus } from '@relevo/raft/raft-node';
import type { RaftRoleName } from '@relevo/raft/ready';
import type { Relocation } from '@relevo/raft/relocations';
import { UNKNOWN_DIRECTORY_ID } from '@relevo/raft/replica-key';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import type { QuorumMembers } from '@relevo/rpc/gen/cluster/discovery';
import type { RaftPayloadValidators } from './content-check.ts';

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

/** The driver's I/O interfaces and state machine callbacks. Callbacks may call the driver, but must not throw. */
export interface RaftDriverDeps
  extends OverloadTimeoutScalerDeps, RaftPayloadValidators, Omit<InjectableIoPorts, 'hmacSha256'> {
  /** Applies entries, in order and without gaps. They must be applied when it returns. */
  readonly onCommitted: (entries: readonly AppliedEntry[]) => void;
  /** Replaces the state machine's state with a snapshot that covers the entries up to `index`. */
  readonly restoreSnapshot: (bytes: Uint8Array, index: LogIndex) => void;
  /** Encodes the state as it is at the time of the call. A large state may take several event loop turns. */
  readonly takeSnapshot: () => Uint8Array | Promise<Uint8Array>;
  /**
   * Whether the state machine has already applied entries after `index`. That can happen if it also
   * fetches committed entries from another node, bypassing the local Raft log. Default: never.
   */
  readonly isAheadOf?: (index: LogIndex) => boolean;
  /** Reports for how long the current disk write has been running (0 if none). Called for each Raft message. */
  readonly onWriting?: (forMs: number) => void;
  readonly onLeadership: (leadership: QuorumLeadership) => void;
  /** The quorum has stopped because of a disk error or a bug. The process should exit. */
  readonly onFailure?: (error: unknown) => void;
  /** Remembers the voters' addresses. It is consulted if neither the settings nor the Raft log have an address. */
  readonly known?: VoterAddresses;
  /** Whether all nodes run a release that follows relocations. Default: false. */
  readonly hasRelocations?: () => boolean;
}

export interface RaftDriverOptions {
  readonly nodeId: BrokerId;
  readonly clusterId: string;
  /** The id of the data directory. A voter is identified by this and its node id, so a replaced disk is noticed. */
  readonly directoryId: Uuid;
  /** The data directory; the quorum uses `quorum` in it. */
  readonly directory: string;
  /** The initial voters of a new cluster. Once the cluster exists, the Raft log says who its members are. */
  readonly voters: readonly { readonly id: number; readonly address: string }[];
  /** The advertised host:port of this node. It is used if `voters` lacks the node, or has an outdated address. */
  readonly address?: string;
  /** The cluster exists, so this node does not found one even if it is among `voters`. Default: false. */
  readonly joins?: boolean;
  /** One id for each time that the node was started with this data directory, oldest first, including this run. */
  readonly incarnations?: readonly string[];
  /**
   * Makes this node the only voter, keeping any log that it has. Operators set it when the other
   * voters are lost for good. Ignored if another voter replies that it has a log. Default: false.
   */
  readonly forceNewCluster?: boolean;
  /**
   * Whether the data directory has partition logs, which proves that a cluster exists. If the Raft
   * files are missing, the node then rejoins that cluster instead of creating one. Default: false.
   */
  readonly hasPartitions?: boolean;
  /** Whether a noted write failure may have been a failed open; see `doubtful-failures.ts` in the log. */
  readonly hasDoubtfulFailures?: boolean | undefined;
  /**
   * A follower waits between this and twice this for its leader before it starts an election.
   * Default: 500.
   */
  readonly electionTimeoutMs?: number;
  /** The interval of the leader's heartbeats, capped at a third of the election timeout. Default: 100. */
  readonly heartbeatIntervalMs?: number;
  /** A snapshot is taken after this many entries. Default: 10,000. */
  readonly snapshotEntries?: number;
  /** A snapshot is also taken after this many bytes of entries. Default: the last one's size, at least 2 MiB. */
  readonly snapshotBytes?: number;
  /** How long the leader waits before it re-adds a voter that has restarted with an empty disk. Default: 3,000. */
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
  readonly role: RaftRoleName | 'stopped';
  /** Whether this node leads the quorum, as last passed to the `onLeadership` callback. */
  readonly isLeader: boolean;
  readonly term: Term;
  readonly leaderId: BrokerId | undefined;
  readonly leaderAddress: string | undefined;
  readonly commitIndex: LogIndex;
  readonly appliedIndex: LogIndex;
  readonly lastIndex: LogIndex;
  readonly configuration: RaftConfiguration;
  /** Whether the latest change of the quorum's members is still uncommitted. */
  readonly isChangePending: boolean;
  /** Empty unless this node leads. */
  readonly peers: readonly QuorumPeerStatus[];
}

export interface QuorumPeerStatus extends RaftPeerStatus {
  /** How long ago the leader last heard from this peer. */
  readonly silentForMs: number;
}

/** Builds the error with which a node stops when `peer` detects that it was restored from an old backup. */
export function staleDataDirectoryError(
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
/** The most bytes of Raft entries to send or apply at a time: enough to change about 6,000 partitions. */
export const RAFT_SEND_OR_APPLY_BYTES_MAX: number = 256 * 2 ** 10;

/** Derives the Raft core's timeouts and size limits from the driver's options. */
export function raftOptions(options: RaftDriverOptions): Partial<RaftOptions> {
  const minMs = options.electionTimeoutMs ?? DEFAULT_ELECTION_MS;
  return {
    election: { minMs, maxMs: 2 * minMs },
    heartbeatMs: Math.min(options.heartbeatIntervalMs ?? DEFAULT_HEARTBEAT_MS, minMs / 3),
    checkQuorumMs: 2 * minMs,
    transferTimeoutMs: 2 * minMs,
    appendBytesMax: RAFT_SEND_OR_APPLY_BYTES_MAX,
    committedBytesMax: RAFT_SEND_OR_APPLY_BYTES_MAX,
  };
}

/**
 * An overloaded node multiplies its election timeout by `factor`. Returns a smaller factor if the
 * configured timeout is already above the default, so that an election cannot take minutes.
 */
export function electionTimeoutFactor(options: RaftDriverOptions, factor: number): number {
  const share = DEFAULT_ELECTION_MS / (options.electionTimeoutMs ?? DEFAULT_ELECTION_MS);
  return Math.max(1, factor * Math.min(1, share));
}

/** Returns the members and their current addresses. Before the cluster exists, returns the configured voters. */
export function quorumMembersWithAddresses(
  known: RaftConfiguration | undefined,
  { voters }: RaftDriverOptions,
  addressOf: (id: BrokerId) => string | undefined,
): RaftConfiguration {
  if (known !== undefined && known.voters.length > 0)
    return withRaftMemberAddresses(known, addressOf);
  return makeRaftConfiguration(
    voters.map(({ id, address }) => ({
      id: brokerId(id),
      directoryId: UNKNOWN_DIRECTORY_ID,
      address,
    })),
  );
}

/** Where the node keeps the addresses of the voters. */
export interface VoterAddresses {
  voters(): QuorumMembers['voters'];
  /** The result of `voters()`, plus any further nodes that a peer has reported to be voters. */
  candidates(): QuorumMembers['voters'];
  /** The relocations in the log, and newer ones that peers have reported. */
  relocations(): readonly Relocation[];
  learn(members: QuorumMembers): void;
  /** Takes note of the relocations that a peer has reported. */
  hear(relocations: readonly Relocation[]): void;
}
