/**
 * A simulated object store that all hosts share. A request takes effect and is answered at separate
 * times. If the caller is killed, its pending requests still take effect.
 */
import { assert, defined } from '@relevo/base/assert';
import { concatBytes } from '@relevo/base/bytes';
import { StoreError } from '@relevo/base/object-store';
import type {
  ByteRange,
  ObjectStore,
  StoredObject,
  ObjectStoreErrorCode,
} from '@relevo/base/object-store';
import type { Prng } from './prng.ts';
import type { SimulatedEventOwner } from './scheduler.ts';
import type { SimulationWorld } from './simulation-world.ts';

export const SIMULATED_BUCKET_URL = 's3://simulated/relevo';
const KEY = /^[a-z0-9-]+(\/[a-z0-9-]+)*$/;
const PAGE_KEYS_MAX = 50;

export interface SimulatedObjectStoreRequest {
  readonly host: string;
  readonly operation: 'put' | 'get' | 'list' | 'delete';
  /** The object's key, or the folder for a `list` request. */
  readonly key: string;
}

/** The planned result and timing of a request to the object store. Delays count from when it was sent. */
export interface ObjectStoreRequestOutcome {
  /** The delay until the request takes effect, even if it has failed by then. Undefined if it never does. */
  readonly effectMs?: number;
  readonly answerMs: number;
  readonly error?: ObjectStoreErrorCode;
  /** A read returns one wrong bit. */
  readonly isGarbled?: boolean;
}

export interface ObjectStoreFaultRates {
  /** The mean response time of the object store. */
  readonly latencyMs: number;
  /** The probability that a request fails without an effect. */
  readonly failureChance: number;
  /** The probability that a request returns an error but still takes effect, sometimes much later. */
  readonly lostAnswerChance: number;
  /** The probability that a request succeeds late. */
  readonly stallChance: number;
  /** The probability that a read returns one wrong bit. Default: 0. */
  readonly garbleChance?: number;
  /** The longest extra delay of a stalled request, or of a failed request that still takes effect. */
  readonly lateMaxMs: number;
}

export const NO_OBJECT_STORE_FAULTS: ObjectStoreFaultRates = {
  latencyMs: 5,
  failureChance: 0,
  lostAnswerChance: 0,
  stallChance: 0,
  lateMaxMs: 5_000,
};

export const drawObjectStoreFaults = (prng: Prng): ObjectStoreFaultRates => ({
  latencyMs: prng.pick([2, 10, 100]),
  failureChance: prng.pick([0, 0.02, 0.2]),
  lostAnswerChance: prng.pick([0.02, 0.2]),
  stallChance: prng.pick([0, 0.02, 0.1]),
  lateMaxMs: prng.pick([300, 5_000]),
});

export class SimulatedObjectStore {
  readonly objects: Map<string, Uint8Array> = new Map();
  /** The number of requests so far, by operation. Each page of a listing counts as one. */
  readonly requests: Record<SimulatedObjectStoreRequest['operation'], number> = {
    put: 0,
    get: 0,
    list: 0,
    delete: 0,
  };
  /** Called just before a request takes effect. */
  readonly listeners: Set<(request: SimulatedObjectStoreRequest) => void> = new Set();
  faults: ObjectStoreFaultRates = NO_OBJECT_STORE_FAULTS;
  /** If true, overwriting an existing object fails with REFUSED, as in a bucket with object lock. */
  refusesReplacing = false;
  /** Selects the objects whose deletion fails with REFUSED. */
  undeletable: (key: string) => boolean = () => false;
  /** The number of requests that have yet to take effect. */
  pending = 0;
  readonly #world: SimulationWorld;
  readonly #prng: Prng;
  readonly #rules = new Set<
    (request: SimulatedObjectStoreRequest) => ObjectStoreRequestOutcome | undefined
  >();

  constructor(world: SimulationWorld) {
    this.#world = world;
    this.#prng = world.prng.split('store');
  }

  /** The keys that contain `text`, sorted. */
  keys(text = ''): string[] {
    return [...this.objects.keys()].filter((key) => key.includes(text)).sort();
  }

  /** Flips a bit of an object. A negative position counts from its end. */
  damage(key: string, position: number): void {
    const bytes = defined(this.objects.get(key), 'only an object that exists can be damaged');
    this.objects.set(key, flipped(bytes, position));
  }

  /** Lets `rule` decide the outcome of new requests, until the returned function is called. */
  intercept(
    rule: (request: SimulatedObjectStoreRequest) => ObjectStoreRequestOutcome | undefined,
  ): () => void {
    this.#rules.add(rule);
    return () => void this.#rules.delete(rule);
  }

  /** Fails the requests of `host`, or of all hosts, until the returned function is called. */
  outage({
    host,
    ...outcome
  }: Partial<ObjectStoreRequestOutcome> & { host?: string | undefined } = {}): () => void {
    return this.intercept((request) =>
      host === undefined || host === request.host
        ? { answerMs: 20, error: 'UNAVAILABLE', ...outcome }
        : undefined,
    );
  }

  /** Applies these fault rates to the requests that `isHit` selects, until the returned function is called. */
  degrade(
    faults: ObjectStoreFaultRates,
    isHit: (request: SimulatedObjectStoreRequest) => boolean,
  ): () => void {
    return this.intercept((request) => (isHit(request) ? this.#drawOutcome(faults) : undefined));
  }

  /** Returns an `ObjectStore` client for the process that is running on this host. */
  port(host: string): ObjectStore {
    const owner = defined(this.#world.process(host).owner, 'the process has booted');
    return {
      location: SIMULATED_BUCKET_URL,
      put: async (key, parts) => {
        assert(KEY.test(key), 'a key has only the allowed characters', { key });
        // Copy the buffers as late as possible, to catch callers that reuse them before the call
        // ends.
        let copy: Uint8Array | undefined;
        const bytes = (): Uint8Array => (copy ??= new Uint8Array(concatBytes(parts)));
        await this.#call(owner, 'put', key, () => this.objects.set(key, bytes())).finally(bytes);
      },
      get: async (key, range) => {
        const found = await this.#call(owner, 'get', key, (outcome) => ({
          ...outcome,
          object: this.objects.get(key),
        }));
        const bytes = read(key, found?.object, range);
        return found?.isGarbled === true
          ? flipped(bytes, this.#prng.integer(0, bytes.length - 1))
          : bytes;
      },
      list: (folder) => this.#list(owner, folder),
      delete: (key) => this.#call(owner, 'delete', key, () => void this.objects.delete(key)),
    };
  }

  /** A listing is not a snapshot: it may or may not have the objects that are written or deleted meanwhile. */
  async *#list(owner: SimulatedEventOwner, folder: string): AsyncIterable<readonly StoredObject[]> {
    assert(folder === '' || folder.endsWith('/'), 'a folder ends with a slash', { folder });
    const ranks = new Map<string, number>();
    let reached = 0;
    while (reached < 1) {
      const page = await this.#call(owner, 'list', folder, () => {
        const keys = [...this.objects.keys()].filter((key) => key.startsWith(folder));
        for (const key of keys) if (!ranks.has(key)) ranks.set(key, this.#prng.float());
        const from = reached;
        reached += this.#prng.integer(1, PAGE_KEYS_MAX) / keys.length;
        const isOnPage = (rank = 0): boolean => rank >= from && rank < reached;
        return this.#prng
          .shuffled(keys.filter((key) => isOnPage(ranks.get(key))))
          .map((key) => ({ key, bytes: this.objects.get(key)?.length ?? 0 }));
      });
      yield page ?? [];
    }
  }

  #call<Result>(
    owner: SimulatedEventOwner,
    operation: SimulatedObjectStoreRequest['operation'],
    key: string,
    effect: (outcome: ObjectStoreRequestOutcome) => Result,
  ): Promise<Result | undefined> {
    const { scheduler } = this.#world;
    const request = { host: owner.host, operation, key };
    const outcome = this.#outcomeOf(request);
    const { effectMs, answerMs, error } = outcome;
    assert(error !== undefined || (effectMs ?? Infinity) <= answerMs, 'success needs an effect');
    this.requests[operation]++;
    let result: Result | undefined;
    let isLocked = false;
    if (effectMs !== undefined) {
      this.pending++;
      scheduler.after(1000 * effectMs, { kind: operation, target: 'store' }, () => {
        this.pending--;
        isLocked = this.#isLocked(request);
        if (isLocked) return;
        if (operation === 'put' || operation === 'delete')
          this.#world.note('store', owner.host, `${operation} ${key}`);
        for (const listener of this.listeners) listener(request);
        result = effect(outcome);
      });
    }
    return new Promise((resolve, reject) => {
      scheduler.after(1000 * answerMs, { kind: 'store', target: owner.name, owner }, () => {
        if (error !== undefined) reject(failure(error, key, `${operation} failed`));
        else if (isLocked) reject(failure('REFUSED', key, 'the object is locked', isLocked));
        else resolve(result);
      });
    });
  }

  #isLocked({ operation, key }: SimulatedObjectStoreRequest): boolean {
    if (operation === 'put') return this.refusesReplacing && this.objects.has(key);
    return operation === 'delete' && this.undeletable(key);
  }

  #outcomeOf(request: SimulatedObjectStoreRequest): ObjectStoreRequestOutcome {
    for (const rule of this.#rules) {
      const outcome = rule(request);
      if (outcome !== undefined) return outcome;
    }
    return this.#drawOutcome(this.faults);
  }

  #drawOutcome(faults: ObjectStoreFaultRates): ObjectStoreRequestOutcome {
    const { latencyMs, failureChance, lostAnswerChance, stallChance, lateMaxMs } = faults;
    const prng = this.#prng;
    const lateMs = (chance: number): number =>
      prng.chance(chance) ? prng.between(0, lateMaxMs) : 0;
    const answerMs = prng.exponential(latencyMs) + lateMs(stallChance);
    const effectMs = prng.between(0, answerMs);
    if (prng.chance(failureChance)) return { answerMs, error: 'UNAVAILABLE' };
    if (!prng.chance(lostAnswerChance))
      return { effectMs, answerMs, isGarbled: prng.chance(faults.garbleChance ?? 0) };
    return { effectMs: effectMs + lateMs(0.5), answerMs, error: 'UNAVAILABLE' };
  }
}

function read(key: string, bytes: Uint8Array | undefined, range?: ByteRange): Uint8Array {
  if (bytes === undefined) throw failure('NOT_FOUND', key, 'there is no such object');
  if (range === undefined) return bytes.slice();
  const { position, length } = range;
  assert(position >= 0 && length >= 1, 'a range has at least one byte', { position, length });
  if (position + length > bytes.length) throw failure('DAMAGED', key, 'the object is too short');
  return bytes.slice(position, position + length);
}

const flipped = (bytes: Uint8Array, position: number): Uint8Array =>
  bytes.with(position, defined(bytes.at(position), 'the damage is inside the object') ^ 1);

const failure = (
  code: ObjectStoreErrorCode,
  key: string,
  what: string,
  isLocked = false,
): StoreError => new StoreError(code, `${SIMULATED_BUCKET_URL}/${key}: ${what}`, { isLocked });
