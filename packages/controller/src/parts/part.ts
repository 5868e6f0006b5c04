/**
 * The cluster metadata consists of parts: brokers, topics, and so on. Each file in this folder defines
 * one part: its fields in the image, and the records that change them. `../records.ts` lists the parts.
 * Replay, snapshots and the encoding work from these definitions.
 */
import type { WritableMap } from '../layered-map.ts';

/**
 * Defines each field that one part of the cluster metadata (brokers, topics, and so on) adds to the
 * image. Snapshots store the fields in this order.
 */
export type FieldDefinitions<State, Records> = {
  readonly [Field in keyof State]-?: {
    /** The value before the first record. */
    readonly empty: State[Field];
    /**
     * Returns the metadata records that rebuild this field from a snapshot. Equal values must give
     * equal records in the same order. A newly introduced field must give no records while it has
     * its `empty` value, because older nodes read the snapshot too during an upgrade.
     */
    readonly snapshot: (state: State) => readonly Records[];
  };
};

export type RecordDefinitions<Records extends { readonly kind: string }, Target> = {
  readonly [Kind in Records['kind']]: RecordDefinition<Extract<Records, { kind: Kind }>, Target>;
};

export interface RecordDefinition<Record, Target> {
  /** Makes the record from decoded fields. Throws a RangeError if an id is invalid. */
  readonly parse: (fields: PlainFields<Record>) => Record;
  /** What is wrong with the record on its own; undefined if nothing is. See `limits.ts`. */
  readonly validate: (record: Record) => string | undefined;
  /** Applies the record. Asserts that it does not contradict the image. */
  readonly replay: (record: Record, draft: Target) => void;
}

/** The next image, while records are applied to it. */
export interface Draft<State> {
  /**
   * The next image's fields. Assign new values to them: the present values are shared with older
   * images, and must not be modified.
   */
  readonly state: { -readonly [Field in keyof State]: State[Field] };
  /** A copy of the map that may be modified. A map is copied only once per draft. */
  readonly writable: <Key, Value>(map: ReadonlyMap<Key, Value>) => WritableMap<Key, Value>;
}

/** All fields of a record, with plain numbers and strings instead of branded ids. */
export type PlainFields<Record> = {
  readonly [Field in Exclude<keyof Record, 'kind'>]: Plain<Record[Field]>;
};

export type Plain<Value> = Value extends number
  ? number
  : Value extends string
    ? string
    : Value extends Uint8Array
      ? Value
      : { readonly [Key in keyof Value]: Plain<Value[Key]> };

/** The entries in a fixed order, for snapshots. */
export const sortedByKey = <Key extends string | number, Value>(
  map: Iterable<[Key, Value]>,
): [Key, Value][] => [...map].sort(([a], [b]) => (a < b ? -1 : 1));
