/**
 * The cluster that a mirror reads, over Kafka's protocol. It connects on first use, and again after a failure. Nothing is
 * repeated here. Every call has a deadline, and rejects with a `SourceError`.
 */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { ApiMessages } from '@relevo/kafka/gen/apis';

/** Its message names the address, and says what to do. It never has credentials. */
export class SourceError extends ApiError {
  constructor(message: string, options?: ErrorOptions) {
    super('MIRROR_SOURCE_FAILED', message, options);
  }
}

export interface Source {
  /** It never creates a topic. Default: all topics that the user may describe. */
  metadata(topics?: readonly string[]): Promise<SourceMetadata>;
  /** Asks the leaders. The answers are in order, and a partition without an answer fails the call. */
  offsets(partitions: readonly SourcePartition[], which: SourceBound): Promise<number[]>;
  /** Reads with read_uncommitted, on a connection that other calls do not use. The answers are in order. */
  fetch(
    node: number,
    positions: readonly SourcePosition[],
    limits: FetchLimits,
  ): Promise<SourceRead[]>;
  /** Uses the highest version that both sides know. */
  call<Request, Response>(
    node: number | 'any',
    api: ApiMessages<Request, Response>,
    request: (version: number) => Request,
    versionMax?: number,
  ): Promise<Response>;
  /** Running and later calls fail. */
  close(): void;
}

export interface SourceMetadata {
  readonly clusterId: string;
  readonly nodes: readonly number[];
  readonly topics: ReadonlyMap<string, SourceTopic>;
}

export interface SourceTopic {
  readonly name: string;
  readonly id: string;
  readonly error: ErrorCode;
  readonly isInternal: boolean;
  /** The index is the number of the partition. */
  readonly partitions: readonly SourcePartition[];
}

export interface SourcePartition {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  /** It is -1 if there is none. */
  readonly leader: number;
  readonly leaderEpoch: number;
}

/** These are the log start, the last stable offset and the high watermark. */
export type SourceBound = 'earliest' | 'stable' | 'latest';

export interface SourcePosition extends SourcePartition {
  readonly offset: number;
  /** The source's leader epoch of the record before `offset`, or -1. */
  readonly lastEpoch: number;
}

export interface FetchLimits {
  readonly maxWaitMs: number;
  readonly maxBytes: number;
  readonly partitionMaxBytes: number;
}

export type SourceRead =
  | {
      readonly kind: 'records';
      /** They are whole, but not checked. The caller owns the bytes. */
      readonly batches: Uint8Array;
      readonly logStartOffset: number;
      readonly highWatermark: number;
    }
  | { readonly kind: 'diverging'; readonly endOffset: number }
  | { readonly kind: 'refused'; readonly code: ErrorCode; readonly message: string }
  /** The source's quota has left the partition out. */
  | { readonly kind: 'throttled' };
