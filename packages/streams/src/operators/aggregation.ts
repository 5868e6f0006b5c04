/** Implements `count`, `reduce` and `aggregate` behind one interface, which tables, windows and sessions share. */
import type { RecordInfo, StateSerializer } from '../api.ts';
import { applyStoreSerializer, applyStoreDeserializer } from '../codec.ts';
import type { StateStoreCodec } from '../codec.ts';
import { deepCopy } from '../copy.ts';
import { requireNonThenable } from './operator.ts';
import type { StreamEvent } from './operator.ts';

/** The functions of an aggregation. If the user gave a serializer, they take and return serialized aggregates. */
export interface Aggregation {
  readonly label: string;
  readonly codec?: StateStoreCodec;
  /** Adds an event to the aggregate `sum`, and returns the new aggregate. `sum` is undefined for the first event. */
  add(sum: unknown, event: StreamEvent): unknown;
  merge(earlier: unknown, later: unknown): unknown;
}

export type CombineValues = (left: unknown, right: unknown) => unknown;

export interface AnyAggregator {
  readonly initial: () => unknown;
  readonly add: (sum: unknown, value: unknown, record: RecordInfo) => unknown;
  readonly merge?: CombineValues;
  readonly storedAs?: StateSerializer<unknown>;
}

/** How deep an aggregate is searched for NaN. The limit is needed because it may have a cycle. */
const NAN_DEPTH_MAX = 3;

export const COUNT_AGGREGATION: Aggregation = {
  label: 'count',
  add: (sum = 0) => Number(sum) + 1,
  merge: (earlier, later) => Number(earlier) + Number(later),
};

export const reduceAggregation = (reduce: CombineValues, codec: StateStoreCodec): Aggregation => ({
  label: 'reduce',
  codec,
  add: (packed, { value }) =>
    updated(codec, packed, (sum) => (sum === undefined ? value : reduce(sum, value))),
  merge: (earlier, later) =>
    updated(codec, earlier, (sum) => reduce(sum, applyStoreDeserializer(codec, later))),
});

export const customAggregation = (
  aggregator: AnyAggregator,
  codec: StateStoreCodec,
): Aggregation => ({
  label: 'aggregate',
  codec,
  // Copy the initial value: `initial()` may return a shared object, and `add` may mutate it.
  add: (packed = deepCopy(requireNonThenable(aggregator.initial())), event) =>
    updated(codec, packed, (sum) => aggregator.add(sum, event.value, event)),
  merge: (earlier, later) =>
    updated(codec, earlier, (sum) => aggregator.merge?.(sum, applyStoreDeserializer(codec, later))),
});

/** Updates a stored aggregate. Throws if that introduces a NaN, which would stay in it for ever. */
function updated(
  codec: StateStoreCodec,
  packed: unknown,
  update: (sum: unknown) => unknown,
): unknown {
  const before = applyStoreDeserializer(codec, packed);
  const hadNaN = hasNaN(before, 0);
  const sum = requireNonThenable(update(before));
  if (sum === undefined)
    throw new TypeError('the new sum is undefined; the function must return it');
  if (!hadNaN && hasNaN(sum, 0))
    throw new TypeError('the sum has become NaN; look for a field that is missing, or no number');
  return applyStoreSerializer(codec, sum);
}

function hasNaN(value: unknown, depth: number): boolean {
  if (typeof value !== 'object' || value === null) return Number.isNaN(value);
  if (depth === NAN_DEPTH_MAX || ArrayBuffer.isView(value)) return false;
  if (Array.isArray(value) || value instanceof Map) {
    for (const item of value.values()) if (hasNaN(item, depth + 1)) return true;
    return false;
  }
  for (const name in value)
    if (hasNaN((value as Record<string, unknown>)[name], depth + 1)) return true;
  return false;
}
