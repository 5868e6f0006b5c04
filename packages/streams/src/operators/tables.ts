/**
 * The table operators. Each emits its row changes, with null for a deletion, and supports lookups
 * by key. A filtered, mapped or joined table has no store, and computes its rows from its inputs.
 */
import { applyStoreSerializer, applyStoreDeserializer } from '../codec.ts';
import type { StateStoreCodec } from '../codec.ts';
import { checkedRow, recordKeyToText } from '../values.ts';
import type { Aggregation, CombineValues } from './aggregation.ts';
import {
  createResultEvent,
  eventWithComputedValue,
  requireNonThenable,
  requireSynchronous,
  eventWithValue,
} from './operator.ts';
import type {
  StreamOperatorFactory,
  EventHandler,
  OperatorContext,
  KeyValueStoreLayout,
} from './operator.ts';

export type JoinKind = 'join' | 'leftJoin' | 'outerJoin';
export type TableRowMapper = (value: unknown, row: { readonly key: string }) => unknown;

/** Whether this kind of join emits a record that has no match. `side` is 0 for a left record, and 1 for a right one. */
export const joinKeepsUnmatched = (kind: JoinKind, side: number): boolean =>
  kind === 'outerJoin' || (kind === 'leftJoin' && side === 0);

export const tableStoreLayout = (codec: StateStoreCodec): KeyValueStoreLayout => ({
  kind: 'rows',
  prefix: '',
  codec,
});

/** A table with a store. Each row is its key's aggregate or, without an aggregation, its last value. */
export const storedTableOperator =
  (codec: StateStoreCodec, aggregation?: Aggregation): StreamOperatorFactory =>
  (context) => ({
    lookUp: (key) => applyStoreDeserializer(codec, context.store.get(key)),
    onEvent(event) {
      if (!context.hasKey(event)) return;
      const { key, timestamp, partitionTimeMs } = event;
      const row =
        (aggregation
          ? aggregation.add(context.store.get(key), event)
          : applyStoreSerializer(codec, checkedRow(event.value))) ?? null;
      context.store.set(key, row ?? undefined);
      context.emit(
        aggregation
          ? createResultEvent(key, applyStoreDeserializer(codec, row), timestamp, partitionTimeMs)
          : eventWithValue(event, event.value),
      );
    },
  });

export const mappedTableOperator =
  (map: TableRowMapper): StreamOperatorFactory =>
  (context) => {
    const rowOf = (key: string, value: unknown): unknown =>
      value === undefined
        ? undefined
        : (checkedRow(requireSynchronous(map(value, { key }))) ?? undefined);
    return {
      lookUp: (key) => unlessFailed(context, key, rowOf, key, context.lookUp(0, key)),
      onEvent(event) {
        if (context.hasKey(event))
          context.emit(
            eventWithComputedValue(event, rowOf(event.key, event.value ?? undefined) ?? null),
          );
      },
    };
  };

/** Joins two tables by key. `isSelfJoin` says that both are derived from the same state store. */
export const tableJoinOperator =
  (kind: JoinKind, join: CombineValues, isSelfJoin: boolean): StreamOperatorFactory =>
  (context) => {
    const rowOf = (left: unknown, right: unknown): unknown => {
      const exists =
        left === undefined
          ? right !== undefined && joinKeepsUnmatched(kind, 1)
          : right !== undefined || joinKeepsUnmatched(kind, 0);
      return exists ? (checkedRow(requireSynchronous(join(left, right))) ?? undefined) : undefined;
    };
    return {
      lookUp: (key) =>
        unlessFailed(context, key, rowOf, context.lookUp(0, key), context.lookUp(1, key)),
      onEvent(event, side) {
        if (!context.hasKey(event)) return;
        const own = event.value ?? undefined;
        const other = context.lookUp(1 - side, event.key);
        if (
          other === undefined &&
          !joinKeepsUnmatched(kind, side) &&
          !(isSelfJoin && own === undefined)
        )
          return;
        context.emit(
          eventWithValue(event, (side === 0 ? rowOf(own, other) : rowOf(other, own)) ?? null),
        );
      },
    };
  };

export const streamTableJoinOperator =
  (kind: JoinKind, join: CombineValues): StreamOperatorFactory =>
  (context) => ({
    onEvent(event) {
      if (kind === 'join' && !context.hasKey(event)) return;
      const row = event.key === null ? undefined : context.lookUp(1, event.key);
      if (row === undefined) context.unmatched();
      if (row !== undefined || kind !== 'join')
        context.emit(eventWithComputedValue(event, requireSynchronous(join(event.value, row))));
    },
  });

export const globalTableJoinOperator =
  (
    kind: JoinKind,
    table: string,
    keyOf: EventHandler,
    join: CombineValues,
  ): StreamOperatorFactory =>
  (context) => ({
    onEvent(event) {
      const key = recordKeyToText(requireNonThenable(keyOf(event.value, event)));
      const row = key === null ? undefined : context.task.globalRow(table, key);
      if (row === undefined) context.unmatched();
      if (row !== undefined || kind !== 'join')
        context.emit(eventWithComputedValue(event, requireSynchronous(join(event.value, row))));
    },
  });

/** Computes a derived table's row for a lookup. If the user's function throws, the row is treated as missing. */
function unlessFailed<First>(
  context: OperatorContext,
  key: string,
  rowOf: (first: First, second: unknown) => unknown,
  first: First,
  second: unknown,
): unknown {
  try {
    return rowOf(first, second);
  } catch (error) {
    context.failedAgain(createResultEvent(key, second, Math.max(0, context.watermarkMs)), error);
    return undefined;
  }
}
