/** This node's identity as a Raft voter, and its part in creating or joining a cluster. */
import { brokerId, logIndex, term as toTerm, uuidFromBytes } from '@relevo/base/ids';
import type { BrokerId, Term, Uuid } from '@relevo/base/ids';
import type { Logger, Random } from '@relevo/base/ports';
import { QUORUM_DIRECTORY } from '@relevo/log/files/file-names';
import {
  encodeRaftConfiguration,
  findRaftMember,
  matchesRaftReplicaKey,
  makeRaftConfiguration,
  withRelocations,
} from '@relevo/raft/configuration';
import type { RaftConfiguration, RaftMember } from '@relevo/raft/configuration';
import { isSameRaftReplica } from '@relevo/raft/core';
import { UNKNOWN_DIRECTORY_ID } from '@relevo/raft/replica-key';
import type { RaftLogEntry } from '@relevo/raft/messages';
import type { ReplicaKey } from '@relevo/raft/replica-key';
import type { RaftNode } from '@relevo/raft/raft-node';
import type { HardState, RaftReady } from '@relevo/raft/ready';
import type { Relocation } from '@relevo/raft/relocations';
import type { HandshakePeer, HandshakeVoter, VoterBootstrapState } from './voter-handshakes.ts';
import { RaftPeerRollbackDetector } from './raft-peer-rollback-detector.ts';
import type { QuorumStorageDeps, InitialRaftCoreState } from './quorum-storage.ts';
import { isTermNearMax } from './term-growth-limiter.ts';
import { VoterDataDirectory } from './voter-directory.ts';
import type { OpenedVoterStorage } from './voter-directory.ts';

export interface VoterOptions {
  readonly nodeId: BrokerId;
  readonly clusterId: string;
  readonly directoryId: Uuid;
  readonly directory: string;
  readonly voters: readonly { readonly id: number; readonly address: string }[];
  readonly forceNewCluster?: boolean;
  /** True if the data directory has partitions, so that the node has been part of a cluster. */
  readonly hasPartitions?: boolean;
  /** Whether a noted write failure may have been a failed open; see `doubtful-failures.ts` in the log. */
  readonly hasDoubtfulFailures?: boolean | undefined;
  readonly isSole: boolean;
  readonly incarnations?: readonly string[];
}

export interface VoterDeps extends OpenedVoterStorage {
  readonly logger: Logger;
  readonly directory: VoterDataDirectory;
  readonly memory: RaftPeerRollbackDetector;
}

/** Opens the files of the voter; see `VoterDataDirectory.open` for the errors. */
export async function openVoterStorage(
  options: VoterOptions,
  deps: QuorumStorageDeps & { readonly random: Random },
): Promise<VoterDeps> {
  const { nodeId, clusterId, directoryId, directory: root, voters } = options;
  const directory = new VoterDataDirectory(
    {
      root,
      clusterId,
      nodeId,
      directoryId,
      newDirectoryId: () => uuidFromBytes(deps.random.bytes(16)),
      configured: voters.map(({ id, address }) => ({
        id: brokerId(id),
        directoryId: UNKNOWN_DIRECTORY_ID,
        address,
      })),
      isSole: options.isSole,
      acceptLoss: options.forceNewCluster ?? false,
      hasPartitions: options.hasPartitions ?? false,
      hasDoubtfulFailures: options.hasDoubtfulFailures,
      incarnation: options.incarnations?.at(-1),
    },
    deps,
  );
  const opened = await directory.open();
  const memory = new RaftPeerRollbackDetector(`${root}/${QUORUM_DIRECTORY}`, deps);
  return { ...opened, logger: deps.logger, directory, memory };
}

export interface VoterEvents {
  /** Called when all founding voters have agreed on the cluster's first members. */
  readonly onFounded: (members: RaftConfiguration) => void;
  /** Called when a voter has introduced itself, unless its log belongs to a different quorum. */
  readonly onMet: (peer: HandshakePeer) => void;
  readonly obstacleTo: HandshakeVoter['obstacleTo'];
  /** Called when a peer has detected that this node's Raft log was restored from an old backup. */
  readonly onOlderCopy: (peer: BrokerId, laterIncarnation: string) => void;
  /** Called with the Raft term that a peer has reported in reply to this node's handshake. */
  readonly onTerm: (peer: BrokerId, term: number) => void;
}

export class Voter implements HandshakeVoter {
  readonly key: ReplicaKey;
  readonly #deps: VoterDeps;
  readonly #events: VoterEvents;
  #stored: InitialRaftCoreState;
  #core: RaftNode | undefined;
  readonly #strangers = new Set<string>();

  constructor(nodeId: BrokerId, deps: VoterDeps, events: VoterEvents) {
    this.key = { id: nodeId, directoryId: deps.storage.identity.directoryId };
    this.#deps = deps;
    this.#events = events;
    this.#stored = deps.stored;
    if (this.condition() === 'started') deps.directory.writeVoterMarker();
  }

  /** The initial state of the Raft core. */
  get stored(): InitialRaftCoreState {
    return this.#stored;
  }

  /** Attaches the running Raft core. From now on, the term and members are read from it, not from storage. */
  attachCore(core: RaftNode): void {
    this.#core = core;
  }

  /** The cluster's initial voters. Empty until all of them have agreed on that list. */
  initialVoters(): RaftConfiguration {
    const { founding } = this.#deps.storage.identity;
    return makeRaftConfiguration(founding?.agreed === true ? founding.members : []);
  }

  condition(): VoterBootstrapState {
    const { hardState, snapshot, entries } = this.#stored;
    const hasVoted = this.#core === undefined ? hardState.term > 0 : this.#core.hasStarted;
    if (hasVoted || snapshot !== undefined || entries.length > 0) return 'started';
    return this.#deps.storage.identity.origin === 'rejoins' ? 'lost' : 'new';
  }

  history(): string {
    return this.#deps.storage.identity.history;
  }

  term(): Term {
    return this.#core?.term ?? this.#stored.hardState.term;
  }

  hasTerm(peer: BrokerId, term: number): void {
    this.#events.onTerm(peer, term);
  }

  isMember(key: ReplicaKey): boolean {
    const member =
      this.#core === undefined ? undefined : findRaftMember(this.#core.configuration, key.id);
    return member !== undefined && matchesRaftReplicaKey(member.member, key);
  }

  async bind(members: readonly RaftMember[]): Promise<boolean> {
    const { storage, directory } = this.#deps;
    const { founding } = storage.identity;
    const hasUs = members.some((member) => isSameRaftReplica(member, this.key));
    if (this.condition() !== 'new' || !hasUs) return false;
    if (founding !== undefined && sameMembers(founding.members, members)) return true;
    if (founding?.agreed === true) return false;
    storage.changeIdentity({ founding: { members, agreed: false } });
    // Store the member list before telling other voters that it is accepted. A single-node cluster
    // has nobody to tell, and skips the write.
    if (members.length > 1) {
      directory.writeVoterMarker();
      await storage.writeIdentity();
    }
    // Check again: during the write, this node may have voted or accepted a different member list.
    const bound = storage.identity.founding;
    return this.condition() === 'new' && bound !== undefined && sameMembers(bound.members, members);
  }

  founded(members: readonly RaftMember[]): void {
    const { storage, logger } = this.#deps;
    const bound = storage.identity.founding;
    if (bound === undefined || !sameMembers(bound.members, members)) return;
    // Note in memory that the cluster now exists. That is saved with the first Raft term. If the
    // node crashes earlier, nothing has been committed yet, so the cluster is just created again.
    storage.changeIdentity({ founding: { members, agreed: true }, history: historyOf(members) });
    logger.info('created the cluster with these controllers', {
      voters: members.map(({ id }) => id),
    });
    this.#events.onFounded(makeRaftConfiguration(members));
  }

  obstacleTo(peer: ReplicaKey, hasLog: boolean): string | undefined {
    return this.#events.obstacleTo(peer, hasLog);
  }

  met(peer: HandshakePeer, condition: VoterBootstrapState, history: string): void {
    const { storage, logger } = this.#deps;
    const ours = this.history();
    if (condition === 'started' && history !== '' && history !== ours) {
      if (ours === '' && this.condition() !== 'started') {
        // This node belongs to no quorum yet, so it adopts the id (`history`) of the peer's quorum.
        storage.changeIdentity({ history });
      } else if (ours !== '') {
        const name = `${peer.id}/${peer.directoryId}`;
        if (this.#strangers.has(name)) return;
        this.#strangers.add(name);
        logger.error('another voter has the log of a different quorum', {
          peer: peer.id,
          hint: 'stop the broker whose quorum log is not wanted, move the directory "quorum" out of its data directory, and start it again',
        });
        return;
      }
    }
    this.#events.onMet(peer);
  }

  incarnations(): readonly string[] {
    return this.#deps.directory.incarnations;
  }

  missingStart(peer: ReplicaKey, incarnations: readonly string[]): string | undefined {
    return this.#deps.memory.missingStart(peer, incarnations);
  }

  isOlderCopy(peer: BrokerId, laterIncarnation: string): void {
    this.#events.onOlderCopy(peer, laterIncarnation);
  }

  /** Implements `--force-new-cluster`: makes this node the only voter, keeping its log. */
  async forceNewCluster(
    address: string,
    history: Uuid,
    relocations: readonly Relocation[],
  ): Promise<void> {
    const { storage, directory, logger } = this.#deps;
    const members = [{ ...this.key, address }];
    directory.writeVoterMarker();
    if (this.condition() !== 'started') {
      const founding = { members, agreed: true };
      storage.changeIdentity({ founding, history: historyOf(members) });
      await storage.writeIdentity();
      return logger.warn(
        'created the cluster with this controller alone, as requested by --force-new-cluster',
        {},
      );
    }
    storage.changeIdentity({ history });
    const { hardState, entries, snapshot } = this.#stored;
    const last = entries.at(-1) ?? snapshot;
    // If the term is about to overflow, go back to the term of the last log entry. Reusing terms is
    // safe here, because all other voters that saw them are being removed from the quorum.
    const base = isTermNearMax(hardState.term) ? (last?.term ?? 0) : hardState.term;
    const term = toTerm(base + 1);
    const entry: RaftLogEntry = {
      index: logIndex((last?.index ?? 0) + 1),
      term,
      kind: 'configuration',
      data: encodeRaftConfiguration(withRelocations(makeRaftConfiguration(members), relocations)),
    };
    const state: HardState = { term, vote: this.key, commit: hardState.commit };
    await storage.write([{ ...NOTHING, hardState: state, entries: [entry] }]);
    this.#stored = { hardState: state, snapshot, entries: [...entries, entry] };
    logger.warn('this controller continues alone, as requested by --force-new-cluster', {
      lastIndex: entry.index,
    });
  }
}

const NOTHING: RaftReady = {
  id: 0,
  hardState: undefined,
  snapshot: undefined,
  truncateFrom: undefined,
  entries: [],
  messages: [],
  messagesAfterPersist: [],
  committed: [],
  softState: undefined,
  readStates: [],
  droppedReads: [],
};

const sameMembers = (some: readonly ReplicaKey[], others: readonly ReplicaKey[]): boolean =>
  some.length === others.length &&
  some.every((one) => others.some((other) => isSameRaftReplica(one, other)));

/** Derives a new quorum's unique id, by taking the data directory id of the member with the lowest node id. */
const historyOf = (members: readonly RaftMember[]): string =>
  members.toSorted((a, b) => a.id - b.id)[0]?.directoryId ?? '';
