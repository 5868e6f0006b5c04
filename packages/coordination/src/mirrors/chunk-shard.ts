/**
 * Stores the coordinator state that mirrors copy from their source clusters, split into numbered
 * chunks. Chunks that the cluster metadata no longer refers to are deleted. A record's key is the
 * text `MIRROR STATE-ID NUMBER`, and its value is the chunk.
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { MIRROR_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { EMPTY_COORDINATOR_DECISION } from '../shard.ts';
import type {
  CallId,
  CoordinatorRecord,
  CoordinatorDecision,
  CoordinatorTime,
  CoordinatorRequestOf,
  CoordinatorStateShard,
} from '../shard.ts';

export const MIRROR_STATE_CHUNKS_TOPIC: typeof MIRROR_STATE_TOPIC = MIRROR_STATE_TOPIC;

const SWEEP_MS = 10_000;
const DELETIONS_PER_SWEEP = 2_000;
const NO_BYTES: Uint8Array = new Uint8Array(0);

interface ChunkId {
  readonly mirror: string;
  readonly stateId: string;
  readonly number: number;
}

export interface MirrorStateChunkCalls {
  /** Stores a chunk. The response is empty. */
  write: [ChunkId & { readonly content: Uint8Array }, Uint8Array];
  /** Returns the content of a chunk, which is empty if the chunk is unknown. */
  read: [ChunkId, Uint8Array];
}

type ChunkDecision = CoordinatorDecision<Uint8Array, never>;
type IsObsolete = (mirror: string, stateId: string) => boolean;

export class MirrorStateChunkShard implements CoordinatorStateShard<
  CoordinatorRequestOf<MirrorStateChunkCalls>,
  Uint8Array,
  never
> {
  readonly #isObsolete: IsObsolete;
  readonly #chunks = new Map<string, Uint8Array>();
  #sweepMs = 0;

  constructor(isObsolete: IsObsolete) {
    this.#isObsolete = isObsolete;
  }

  handle(
    { kind, request }: CoordinatorRequestOf<MirrorStateChunkCalls>,
    to: CallId,
  ): ChunkDecision {
    const key = `${request.mirror} ${request.stateId} ${request.number}`;
    const records = kind === 'write' ? [{ key: utf8Encode(key), value: request.content }] : [];
    const response = (kind === 'read' ? this.#chunks.get(key) : undefined) ?? NO_BYTES;
    return { records, replies: [{ to, outcome: { response } }], notices: [] };
  }

  replay({ key, value }: CoordinatorRecord): void {
    if (value === null) this.#chunks.delete(utf8Decode(key));
    else this.#chunks.set(utf8Decode(key), Uint8Array.from(value));
  }

  tick({ monotonicMs }: CoordinatorTime): ChunkDecision {
    this.#sweepMs = monotonicMs + SWEEP_MS;
    const obsolete = [...this.#chunks.keys()].filter((key) => {
      const [mirror = '', stateId = ''] = key.split(' ');
      return this.#isObsolete(mirror, stateId);
    });
    const records = obsolete
      .slice(0, DELETIONS_PER_SWEEP)
      .map((key) => ({ key: utf8Encode(key), value: null }));
    return { ...EMPTY_COORDINATOR_DECISION, records };
  }

  nextDeadlineMs(): number | undefined {
    return this.#chunks.size === 0 ? undefined : this.#sweepMs;
  }

  loaded(): ChunkDecision {
    return EMPTY_COORDINATOR_DECISION;
  }

  topicsChanged(): ChunkDecision {
    return EMPTY_COORDINATOR_DECISION;
  }

  /** Does nothing: this coordinator answers every call at once, so it has no waiting calls to drop. */
  abandonCall(): void {}
}
