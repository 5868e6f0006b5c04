/**
 * Splits snapshots into pieces for the wire, so that they may be larger than a message and
 * heartbeats can pass in between.
 */
import { concatBytes } from '@relevo/base/bytes';
import { logIndex, term as toTerm } from '@relevo/base/ids';
import { decodeRaftConfiguration, encodeRaftConfiguration } from '@relevo/raft/configuration';
import type { InstallSnapshot, RaftCoreMessage, RaftStateSnapshot } from '@relevo/raft/messages';
import type { RaftMessage, RaftSnapshotRequest } from '@relevo/rpc/gen/cluster/raft';
import {
  MalformedRaftMessageError,
  decodeOrThrowMalformedRaft,
  raftEnvelopeFromWire,
  raftEnvelopeToWire,
} from './quorum-messages.ts';

/** The size of a snapshot piece. It is small, because on a slow link other messages wait behind a few pieces. */
export const SNAPSHOT_CHUNK_BYTES: number = 128 * 1024;
/** The smallest snapshot piece that is accepted, except for the last piece. */
const PIECE_BYTES_MIN = 16 * 1024;
/** Larger snapshots are refused as invalid. */
export const SNAPSHOT_BYTES_MAX: number = 2 ** 30;

export type SnapshotMessage = RaftCoreMessage & { readonly body: InstallSnapshot };

export const isRaftSnapshotMessage = (message: RaftCoreMessage): message is SnapshotMessage =>
  message.body.kind === 'snapshot';

/** Splits a snapshot into wire messages. Even an empty snapshot yields one. */
export function* splitSnapshot(
  clusterId: string,
  message: SnapshotMessage,
): Generator<RaftMessage> {
  const { index, term, configuration, data } = message.body.snapshot;
  const membership = encodeRaftConfiguration(configuration);
  for (let offset = 0; offset === 0 || offset < data.length; offset += SNAPSHOT_CHUNK_BYTES) {
    const value: RaftSnapshotRequest = {
      lastIndex: index,
      lastTerm: term,
      membership,
      data: data.subarray(offset, offset + SNAPSHOT_CHUNK_BYTES),
      offset,
      totalBytes: data.length,
    };
    yield raftEnvelopeToWire(clusterId, message, { case: 'snapshotRequest', value });
  }
}

/** Reassembles a Raft snapshot from the chunks that arrive on one stream. */
export class SnapshotAssembler {
  #chunks: Uint8Array[] = [];
  #received = 0;
  #totalBytes = 0;
  #index = -1;

  /** Adds a chunk, and returns the whole snapshot after the last one. Throws MalformedMessage for a bad chunk. */
  addChunk(wire: RaftMessage, piece: RaftSnapshotRequest): RaftCoreMessage | undefined {
    const { offset, totalBytes, data, lastIndex } = piece;
    if (offset === 0) this.#begin(lastIndex, totalBytes);
    const isLast = offset + data.length === totalBytes;
    const fits =
      offset === this.#received &&
      offset + data.length <= totalBytes &&
      (data.length >= PIECE_BYTES_MIN || isLast);
    if (lastIndex !== this.#index || totalBytes !== this.#totalBytes || !fits) {
      throw new MalformedRaftMessageError(
        `piece ${offset} of snapshot ${lastIndex} does not continue it`,
      );
    }
    // Copy the chunk, so that its receive buffer can be freed. Do not allocate the whole snapshot
    // up front, because the sender's `totalBytes` cannot be trusted.
    this.#chunks.push(data.slice());
    this.#received += data.length;
    if (this.#received < totalBytes) return undefined;
    const snapshot = decodeOrThrowMalformedRaft(() => this.#assemble(piece));
    this.#begin(-1, 0);
    return { ...raftEnvelopeFromWire(wire), body: { kind: 'snapshot', snapshot } };
  }

  #begin(index: number, totalBytes: number): void {
    if (totalBytes < 0 || totalBytes > SNAPSHOT_BYTES_MAX) {
      throw new MalformedRaftMessageError(`a snapshot of ${totalBytes} bytes is too large`);
    }
    this.#index = index;
    this.#totalBytes = totalBytes;
    this.#chunks = [];
    this.#received = 0;
  }

  #assemble({ lastIndex, lastTerm, membership }: RaftSnapshotRequest): RaftStateSnapshot {
    return {
      index: logIndex(lastIndex),
      term: toTerm(lastTerm),
      configuration: decodeRaftConfiguration(membership),
      data: concatBytes(this.#chunks),
    };
  }
}
