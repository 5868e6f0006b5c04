/** Checks each Raft voter's term, leader and commit index against the voters' disks (invariants K1, K2, K5). */
import { bytesEqual } from '@relevo/base/bytes';
import { QUORUM_DIRECTORY } from '@relevo/log/files/file-names';
import type { QuorumView } from '@relevo/node/metadata/cluster-description';
import {
  QUORUM_STATE_FILE,
  decodeRaftSnapshotFile,
  isQuorumFileReadable,
} from '@relevo/quorum/quorum-files';
import { baseOffsetAt } from '@relevo/record/batch-header';
import { crc32c } from '@relevo/record/crc32c';
import type { ReplicaOnDisk } from './replica-checker.ts';
import type { NodeDiskDamageTracker } from './damage.ts';
import {
  simulatedDirectoryAfterPowerCut,
  durableFileText,
  durableNumberedFiles,
  offsetFileNameParser,
} from './durable-files.ts';
import { readFsyncedLogBatches } from './durable.ts';

interface StoredVote {
  readonly term: number;
  readonly vote: { readonly id: number } | null;
}

interface Committed {
  readonly index: number;
  readonly voters: readonly number[];
  /** The voter set just before the commit. If it changed at that moment, a majority of either set is enough. */
  readonly formerVoters: readonly number[];
  readonly bytes?: Uint8Array | undefined;
}

export class RaftInvariantChecker {
  /** The highest term that had a leader, and that leader. */
  latest: { readonly term: number; readonly leader: number } = { term: 0, leader: 0 };
  /** The disk of each node, indexed by node id. */
  readonly #disks: readonly ReplicaOnDisk[];
  readonly #damage: NodeDiskDamageTracker;
  /** The id of the leader of each term. */
  readonly #leaders = new Map<number, number>();
  /** Each node's latest view of the quorum. It is forgotten when the node restarts. */
  readonly #views = new Map<number, QuorumView>();
  /** The term and vote last seen on each node's disk. They are kept across its restarts. */
  readonly #votes = new Map<number, StoredVote>();
  /** By node and term: the voters that the node knew when it entered the term. A candidate needs a majority of them. */
  readonly #votersByTerm = new Map<string, readonly number[]>();
  #committed: Committed = { index: 0, voters: [], formerVoters: [] };

  constructor(disks: readonly ReplicaOnDisk[], damage: NodeDiskDamageTracker) {
    this.#disks = disks;
    this.#damage = damage;
  }

  /** The voters when the last entry was committed. */
  get voters(): readonly number[] {
    return this.#committed.voters;
  }

  booted(node: number): void {
    this.#views.delete(node);
  }

  /** Checks a voter's view of the quorum. Call it after each event of the voter. */
  *checkView(node: number, view: QuorumView): Generator<string> {
    const { term, controllerId: leader, committedIndex } = view;
    const known = this.#views.get(node);
    const before = known ?? view;
    this.#views.set(node, view);
    if (term !== known?.term && !this.#votersByTerm.has(`${node}/${term}`))
      this.#votersByTerm.set(`${node}/${term}`, votersOf(view));
    // Skip damaged voters, which may start from scratch, and stopped ones, which report term 0.
    if (!this.#damage.has(node) && term > 0) {
      if (term < before.term)
        yield `K1: the term of node ${node} fell from ${before.term} to ${term}`;
      if (committedIndex < before.committedIndex)
        yield `K2: the commit index of node ${node} fell from ${before.committedIndex} to ${committedIndex}`;
    }
    if (leader >= 0 && this.#leaders.get(term) !== leader) yield* this.#checkElection(term, leader);
    if (
      leader === node &&
      before.controllerId === node &&
      Math.abs(view.voters.length - before.voters.length) > 1
    )
      yield `K5: node ${node} has changed several voters at once`;
    if (committedIndex > this.#committed.index) {
      yield* this.checkDisks();
      this.#committed = {
        index: committedIndex,
        voters: votersOf(view),
        formerVoters: votersOf(before),
      };
      yield* this.#checkCommitted();
    }
  }

  /** Checks that no voter's stored term or vote was undone, and that a majority has the last committed entry. */
  *checkDisks(): Generator<string> {
    for (const voter of this.#intact(this.voters)) {
      const now = storedVote(voter);
      const was = this.#votes.get(voter.broker) ?? now;
      this.#votes.set(voter.broker, now);
      if (
        now.term < was.term ||
        (now.term === was.term && was.vote !== null && was.vote.id !== now.vote?.id)
      )
        yield `K1: node ${voter.broker} had stored ${JSON.stringify(was)}, and now has ${JSON.stringify(now)}`;
    }
    yield* this.#checkCommitted();
  }

  *#checkElection(term: number, leader: number): Generator<string> {
    const other = this.#leaders.get(term);
    if (other !== undefined) yield `K1: term ${term} has the leaders ${other} and ${leader}`;
    this.#leaders.set(term, leader);
    if (term > this.latest.term) this.latest = { term, leader };
    const voters = this.#votersByTerm.get(`${leader}/${term}`) ?? [];
    const votes = this.#intact(voters)
      .map(storedVote)
      .filter(
        (stored) => stored.term > term || (stored.term === term && stored.vote?.id === leader),
      );
    if (!this.#isMajority(votes.length, voters))
      yield `K1: node ${leader} leads term ${term} with ${votes.length} fsynced votes`;
  }

  *#checkCommitted(): Generator<string> {
    const { index, voters, formerVoters } = this.#committed;
    if (index > 0 && !this.#isStoredBy(voters) && !this.#isStoredBy(formerVoters))
      yield `K2: entry ${index} is committed, but no majority has it on disk`;
  }

  /** Whether a majority of `voters` has the last committed entry on disk, with the same bytes. */
  #isStoredBy(voters: readonly number[]): boolean {
    const { index, bytes: known } = this.#committed;
    const stored = this.#intact(voters).map((voter) => storedEntry(voter, index));
    const entries = stored.filter((entry) => entry instanceof Uint8Array);
    const snapshots = stored.filter((entry) => entry === 'snapshot').length;
    if (this.#isMajority(snapshots, voters)) return true;
    const possible = (known === undefined ? entries : [known]).filter((one) =>
      this.#isMajority(
        snapshots + entries.filter((other) => bytesEqual(one, other)).length,
        voters,
      ),
    );
    const [first] = possible;
    if (first !== undefined && possible.every((other) => bytesEqual(first, other)))
      this.#committed = { ...this.#committed, bytes: first.slice() };
    return first !== undefined;
  }

  #intact(voters: readonly number[]): ReplicaOnDisk[] {
    return this.#disks.filter(({ broker }) => voters.includes(broker) && !this.#damage.has(broker));
  }

  /** Whether `intact` voters plus all damaged ones are a majority. Damaged disks get the benefit of the doubt. */
  #isMajority(intact: number, voters: readonly number[]): boolean {
    return intact + voters.length - this.#intact(voters).length > voters.length / 2;
  }
}

const votersOf = ({ voters }: QuorumView): number[] => voters.map(({ id }) => id);

function storedVote({ disk, dataDir }: ReplicaOnDisk): StoredVote {
  const text = durableFileText(
    simulatedDirectoryAfterPowerCut(disk, `${dataDir}/${QUORUM_DIRECTORY}`),
    QUORUM_STATE_FILE,
  );
  if (text === undefined || text === '') return { term: 0, vote: null };
  const { term, vote } = JSON.parse(text) as StoredVote;
  return { term, vote };
}

function storedEntry(
  { disk, dataDir }: ReplicaOnDisk,
  index: number,
): Uint8Array | 'snapshot' | undefined {
  const directory = simulatedDirectoryAfterPowerCut(disk, `${dataDir}/${QUORUM_DIRECTORY}`);
  const [covered = 0, snapshot] =
    durableNumberedFiles(directory, offsetFileNameParser('.checkpoint')).at(-1) ?? [];
  // If the snapshot is corrupt, the voter could not restart, so none of its entries count.
  if (snapshot && !isQuorumFileReadable(() => decodeRaftSnapshotFile(snapshot.view(), crc32c)))
    return undefined;
  if (covered >= index) return 'snapshot';
  const { start, batches } = readFsyncedLogBatches(directory, covered + 1);
  return start > covered + 1
    ? undefined
    : batches.findLast((batch) => baseOffsetAt(batch) === index);
}
