/**
 * The small files next to the log of the quorum; each write replaces the whole file durably:
 *
 *     quorum-state                                  JSON: identity of the voter, term, vote, commit, CRC
 *     00000000000000000123-0000000007.checkpoint    a snapshot after entry 123 of term 7
 *
 * A snapshot file is: magic "RLVQ", version uint8, CRC-32C uint32 of the rest, index int64, term
 * int32, length uint32 and bytes of the configuration, then the data of the state machine.
 *
 * Anything unreadable in them counts as damage, and a voter with damage does not vote.
 */
import { ByteReader, ByteWriter, BytesError, utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { brokerId, logIndex, term as toTerm, uuid } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { Crc32c, Disk } from '@relevo/base/ports';
import {
  readFile,
  replaceFileDurably,
  replaceFileDurablyBlocking,
  replaceFileOffLoop,
} from '@relevo/log/files/checkpoint-file';
import { LogError, isOutOfFileDescriptors } from '@relevo/log/files/log-error';
import {
  decodeRaftConfiguration,
  decodeRaftMembers,
  parseDirectoryId,
  encodeRaftConfiguration,
} from '@relevo/raft/configuration';
import type { RaftMember } from '@relevo/raft/configuration';
import type { RaftStateSnapshot } from '@relevo/raft/messages';
import type { ReplicaKey } from '@relevo/raft/replica-key';
import type { HardState } from '@relevo/raft/ready';

export interface QuorumFilesDeps {
  readonly disk: Disk;
  readonly crc32c: Crc32c;
}

/** The node that the files belong to. */
export interface QuorumFilesOwner {
  readonly clusterId: string;
  readonly nodeId: BrokerId;
}

/** The proposed initial voters of a new cluster; see `voter-handshakes.ts`. */
export interface InitialVotersProposal {
  readonly members: readonly RaftMember[];
  /** True once all these members have durably committed to this list, which founds the cluster. */
  readonly agreed: boolean;
}

/**
 * The identity of a voter. It is stored with the Raft term and vote, so a node that loses its Raft
 * state also loses its identity, and cannot vote twice under it (invariants K5, L6).
 */
export interface VoterIdentity {
  readonly directoryId: Uuid;
  /** `rejoins` means that the voter lost its previous log. It then founds no cluster, but waits to be added. */
  readonly origin: 'new' | 'rejoins';
  /** An id chosen when the quorum was created, to detect logs of unrelated quorums. Empty if unknown. */
  readonly history: string;
  readonly founding: InitialVotersProposal | undefined;
}

export interface LoadedQuorumState {
  readonly identity: VoterIdentity;
  readonly hardState: HardState;
  /** Whether the state file has version 1, which had no `durable-mark` file beside it. */
  readonly isOld: boolean;
}

export const QUORUM_STATE_FILE = 'quorum-state';
const STATE_VERSION = 2;
const CHECKPOINT_NAME = /^(\d{20})-(\d{10})\.checkpoint$/;
const MAGIC = 0x524c5651;
const CHECKPOINT_VERSION = 1;
const CRC_END = 9;

/** Builds the error for a file whose durable data was lost or changed. The file is left as it is. */
export const damagedQuorumFileError = (path: string, what: string, cause?: unknown): LogError =>
  new LogError('corrupt', `${path} is damaged: ${what}`, { cause });

/** False if `read` finds no file, or a damaged or unreadable one. */
export function isQuorumFileReadable(read: () => unknown): boolean {
  try {
    return read() !== undefined;
  } catch (error) {
    if (isOutOfFileDescriptors(error)) throw error;
    const kinds = [LogError, DiskError, RangeError, SyntaxError, BytesError];
    if (kinds.some((kind) => error instanceof kind)) return false;
    throw error;
  }
}

/** Whether the error means that the disk is full. Unlike after other disk errors, the write can be retried. */
export const isDiskFullError = (error: unknown): boolean =>
  (error instanceof LogError && error.kind === 'diskFull') ||
  (error instanceof DiskError && error.code === 'FULL');

// -------------------------------------------------------------------------------------------- Hard state

interface StateFields {
  readonly version?: unknown;
  readonly clusterId?: unknown;
  readonly nodeId?: unknown;
  readonly directoryId?: unknown;
  readonly origin?: unknown;
  readonly history?: unknown;
  readonly founding?: unknown;
  readonly term?: unknown;
  readonly vote?: unknown;
  readonly commit?: unknown;
  readonly crc?: unknown;
  readonly id?: unknown;
  readonly members?: unknown;
  readonly agreed?: unknown;
}

const statePath = (directory: string): string => `${directory}/${QUORUM_STATE_FILE}`;

function encodeState(
  { clusterId, nodeId }: QuorumFilesOwner,
  identity: VoterIdentity,
  state: HardState,
  crc32c: Crc32c,
): Uint8Array {
  const { term, commit } = state;
  const vote = state.vote === undefined ? null : keyFields(state.vote);
  const { directoryId, origin, history } = identity;
  const founding = identity.founding ?? null;
  const whose = { version: STATE_VERSION, clusterId, nodeId, directoryId };
  const fields = { ...whose, origin, history, founding, term, vote, commit };
  const crc = crc32c(utf8Encode(JSON.stringify(fields)));
  return utf8Encode(`${JSON.stringify({ ...fields, crc })}\n`);
}

const keyFields = ({ id, directoryId }: ReplicaKey): { id: number; directoryId: string } => ({
  id,
  directoryId,
});

export interface QuorumStateFileLocation {
  readonly owner: QuorumFilesOwner;
  readonly directory: string;
}

/** Replaces the file `quorum-state`, and resolves when it is durable. Calls must not overlap. */
export const writeQuorumState = (
  deps: QuorumFilesDeps,
  { owner, directory }: QuorumStateFileLocation,
  identity: VoterIdentity,
  state: HardState,
): Promise<void> =>
  replaceFileOffLoop(
    deps.disk,
    statePath(directory),
    encodeState(owner, identity, state, deps.crc32c),
  );

/** Replaces the file `quorum-state` synchronously. It is durable when this returns. */
export const writeQuorumStateSync = (
  deps: QuorumFilesDeps,
  { owner, directory }: QuorumStateFileLocation,
  identity: VoterIdentity,
  state: HardState,
): void =>
  replaceFileDurablyBlocking(
    deps.disk,
    statePath(directory),
    encodeState(owner, identity, state, deps.crc32c),
  );

/** Reads the file `quorum-state`, if it exists. Throws a LogError if it is damaged or belongs to another node. */
export function readQuorumState(
  deps: QuorumFilesDeps,
  { owner, directory }: QuorumStateFileLocation,
): LoadedQuorumState | undefined {
  const path = statePath(directory);
  const bytes = readFile(deps.disk, path);
  if (bytes === undefined) return undefined;
  let state: LoadedQuorumState;
  let found: StateFields;
  try {
    found = fieldsOf(JSON.parse(utf8Decode(bytes)));
    checkCrc(found, deps.crc32c);
    if (typeof found.version === 'number' && found.version > STATE_VERSION) {
      throw new LogError(
        'foreign',
        `${path} was written by a newer version of relevo: run that version`,
      );
    }
    state = stateOf(found);
  } catch (error) {
    if (!(error instanceof RangeError) && !(error instanceof SyntaxError)) throw error;
    throw damagedQuorumFileError(path, error.message, error);
  }
  const { clusterId, nodeId } = owner;
  if (found.clusterId === clusterId && found.nodeId === nodeId) return state;
  const whose = `node ${String(found.nodeId)} of cluster "${String(found.clusterId)}"`;
  throw new LogError(
    'foreign',
    `${path} belongs to ${whose}, not to node ${nodeId} of cluster "${clusterId}"; use the data ` +
      'directory of this node',
  );
}

const fieldsOf = (value: unknown): StateFields => {
  if (typeof value !== 'object' || value === null) throw new RangeError('it is not a JSON object');
  return { ...value };
};

function checkCrc(found: StateFields, crc32c: Crc32c): void {
  const { crc, ...fields } = found;
  if (crc32c(utf8Encode(JSON.stringify(fields))) !== crc) throw new RangeError('the CRC is wrong');
}

function stateOf(found: StateFields): LoadedQuorumState {
  const isOld = found.version === 1;
  if (!isOld && found.version !== STATE_VERSION) {
    throw new RangeError(`version is ${String(found.version)}, expected ${STATE_VERSION}`);
  }
  const { term, vote, commit, directoryId, origin, history } = found;
  if (typeof term !== 'number' || typeof commit !== 'number') {
    throw new RangeError('term or commit is not a number');
  }
  if (typeof directoryId !== 'string') throw new RangeError('directoryId is not a string');
  return {
    identity: {
      directoryId: uuid(directoryId),
      origin: origin === 'rejoins' ? origin : 'new',
      history: typeof history === 'string' ? history : '',
      founding: foundingOf(found.founding ?? null),
    },
    hardState: { term: toTerm(term), vote: voteOf(vote), commit: logIndex(commit) },
    isOld,
  };
}

function foundingOf(founding: unknown): InitialVotersProposal | undefined {
  if (founding === null) return undefined;
  const { members, agreed } = fieldsOf(founding);
  return { members: decodeRaftMembers(members), agreed: agreed === true };
}

function voteOf(vote: unknown): ReplicaKey | undefined {
  if (vote === null) return undefined;
  const { id, directoryId } = fieldsOf(vote);
  if (typeof id !== 'number' || typeof directoryId !== 'string') {
    throw new RangeError('the vote does not name a node');
  }
  return { id: brokerId(id), directoryId: parseDirectoryId(directoryId) };
}

// --------------------------------------------------------------------------------------------- Snapshots

export const raftSnapshotFileName = (index: number, term: number): string =>
  `${String(index).padStart(20, '0')}-${String(term).padStart(10, '0')}.checkpoint`;

/** Writes a snapshot file, and resolves when it is durable. */
export async function writeRaftSnapshotFile(
  deps: QuorumFilesDeps,
  directory: string,
  snapshot: RaftStateSnapshot,
): Promise<void> {
  const path = `${directory}/${raftSnapshotFileName(snapshot.index, snapshot.term)}`;
  await replaceFileDurably(deps.disk, path, encodeRaftSnapshotFile(snapshot, deps.crc32c));
}

export function encodeRaftSnapshotFile(snapshot: RaftStateSnapshot, crc32c: Crc32c): Uint8Array {
  const { index, term, configuration, data } = snapshot;
  const members = encodeRaftConfiguration(configuration);
  const writer = new ByteWriter(CRC_END + 16 + members.length + data.length);
  writer.uint32(MAGIC).int8(CHECKPOINT_VERSION).uint32(0);
  writer.int64(index).int32(term).uint32(members.length).raw(members).raw(data);
  const bytes = writer.written();
  new DataView(bytes.buffer, bytes.byteOffset).setUint32(
    CRC_END - 4,
    crc32c(bytes.subarray(CRC_END)),
  );
  return bytes;
}

/** Names of the snapshots in the directory, newest first. */
export const listRaftSnapshotFiles = (disk: Disk, directory: string): string[] =>
  disk
    .list(directory)
    .map(({ name }) => name)
    .filter((name) => CHECKPOINT_NAME.test(name))
    .sort()
    .reverse();

/**
 * Reads the newest snapshot. Throws a LogError (`corrupt`) if it is damaged: there would be a gap
 * between an older one and the log.
 */
export function readNewestRaftSnapshot(
  deps: QuorumFilesDeps,
  directory: string,
): RaftStateSnapshot | undefined {
  const [name] = listRaftSnapshotFiles(deps.disk, directory);
  if (name === undefined) return undefined;
  const path = `${directory}/${name}`;
  const bytes = readFile(deps.disk, path) ?? new Uint8Array(0);
  try {
    return decodeRaftSnapshotFile(bytes, deps.crc32c);
  } catch (error) {
    const isDamage =
      error instanceof RangeError || error instanceof SyntaxError || error instanceof BytesError;
    if (!isDamage) throw error;
    throw damagedQuorumFileError(path, error.message, error);
  }
}

/** Decodes a Raft snapshot file. Throws a RangeError, SyntaxError or BytesError if the file is damaged. */
export function decodeRaftSnapshotFile(bytes: Uint8Array, crc32c: Crc32c): RaftStateSnapshot {
  const reader = new ByteReader(bytes);
  if (reader.uint32() !== MAGIC) throw new RangeError('it is not a snapshot');
  const version = reader.int8();
  if (version !== CHECKPOINT_VERSION) throw new RangeError(`its version is ${version}`);
  if (reader.uint32() !== crc32c(bytes.subarray(CRC_END))) throw new RangeError('the CRC is wrong');
  const index = logIndex(reader.int64());
  const term = toTerm(reader.int32());
  const configuration = decodeRaftConfiguration(reader.view(reader.uint32()));
  return { index, term, configuration, data: reader.view(reader.remaining) };
}
