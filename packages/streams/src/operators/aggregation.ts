/** `count`, `reduce` and `aggregate` in one form, for tables, windows and sessions. */
import type { RecordInfo } from '../api.ts';
import { synchronous } from './operator.ts';
import type { Event } from './operator.ts';

export interface Aggregation {
  readonly label: string;
  /** `sum` is undefined for the first event. */
  add(sum: unknown, event: Event): unknown;
  merge(earlier: unknown, later: unknown): unknown;
}

export type Combine = (left: unknown, right: unknown) => unknown;

export interface AnyAggregator {
  readonly initial: () => unknown;
  readonly add: (sum: unknown, value: unknown, record: RecordInfo) => unknown;
  readonly merge?: Combine;
}

export const COUNT: Aggregation = {
  label: 'count',
  add: (sum = 0) => Number(sum) + 1,
  merge: (earlier, later) => Number(earlier) + Number(later),
};

export const reducing = (reduce: Combine): Aggregation => ({
  label: 'reduce',
  add: (sum, { value }) => checked(sum === undefined ? value : reduce(sum, value)),
  merge: (earlier, later) => checked(reduce(earlier, later)),
});

export const aggregating = (aggregator: AnyAggregator): Aggregation => ({
  label: 'aggregate',
  add: (sum = aggregator.initial(), event) => checked(aggregator.add(sum, event.value, event)),
  merge: (earlier, later) => checked(aggregator.merge?.(earlier, later)),
});

function checked(sum: unknown): unknown {
  if (sum === undefined)
    throw new TypeError('the new sum is undefined; the function must return it');
  return synchronous(sum);
}
