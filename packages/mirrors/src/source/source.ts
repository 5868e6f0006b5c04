/**
 * The cluster that a mirror reads, over Kafka's protocol. The client connects on first use, and
 * again after a failure. Retries are left to the caller. Every call has a deadline, and fails with
 * a `MirrorSourceError`.
 */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { ApiMessages } from '@relevo/kafka-protocol/gen/apis';

/**
 * A failure to read a mirror's source. The message names the address and says what to do. It never
 * contains credentials.
 */
export class MirrorSourceError extends ApiError {
  constructor(message: string, options?: ErrorOptions) {
    super('MIRROR_SOURCE_FAILED', message, options);
  }
}

/** The source has no version of an API that a mirror can use. */
export class UnsupportedApiError extends MirrorSourceError {}

/** Turns an ApiError into undefined. Use it for optional requests to the source cluster. */
export const undefinedOnApiError = <Answer>(call: Promise<Answer>): Promise<Answer | undefined> =>
  call.catch((error: unknown) => {
    if (error instanceof ApiError) return undefined;
    throw error;
  });

export interface SourceCluster {
  /** The SASL mechanism of the login, or empty. */
  readonly mechanism: string;
  /**
   * Reads the metadata of `topics`, by default of all that the user may describe. Creates no topic.
   */
  metadata(topics?: readonly string[]): Promise<SourceMetadata>;
  /**
   * Asks the leaders for an offset of each partition, and returns them in the order of
   * `partitions`. A partition without an answer fails the call.
   */
  offsets(partitions: readonly SourcePartition[], which: SourceOffsetKind): Promise<number[]>;
  /**
   * Fetches from one broker with read_uncommitted, on a connection that other calls do not use. The
   * results are in the order of `positions`.
   */
  fetch(
    node: number,
    positions: readonly MirrorSourceFetchPosition[],
    limits: FetchLimits,
  ): Promise<SourceFetchResult[]>;
  /** Sends a Kafka request, in the highest version up to `versionMax` that both sides know. */
  call<Request, Response>(
    node: number | 'any',
    api: ApiMessages<Request, Response>,
    request: (version: number) => Request,
    versionMax?: number,
  ): Promise<Response>;
  /** Closes all connections. Calls in flight and later calls fail. */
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
  /** The topic's partitions, indexed by partition number. */
  readonly partitions: readonly SourcePartition[];
}

export interface SourcePartition {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  /** The node id of the leader at the source, or -1 if there is none. */
  readonly leader: number;
  readonly leaderEpoch: number;
}

/**
 * Which offset to look up: the log start, the last stable offset, or the high watermark. A number
 * is a timestamp, and finds the first record at or after it, or Infinity if there is none.
 */
export type SourceOffsetKind = 'earliest' | 'stable' | 'latest' | number;

export interface MirrorSourceFetchPosition extends SourcePartition {
  readonly offset: number;
  /** The source's leader epoch of the record before `offset`, or -1. */
  readonly lastEpoch: number;
}

export interface FetchLimits {
  readonly maxWaitMs: number;
  readonly maxBytes: number;
  readonly partitionMaxBytes: number;
}

export type SourceFetchResult =
  | {
      readonly kind: 'records';
      /** Whole record batches, not yet validated. The caller owns the bytes. */
      readonly batches: Uint8Array;
      readonly logStartOffset: number;
      readonly highWatermark: number;
    }
  | { readonly kind: 'diverging'; readonly endOffset: number }
  | { readonly kind: 'refused'; readonly code: ErrorCode; readonly message: string }
  /** The source has left the partition out of its response, because of a quota. */
  | { readonly kind: 'throttled' };
