/**
 * The cluster metadata consists of parts: brokers, topics, and so on. Each file in this folder defines
 * one part: its fields in the image, and the records that change them. `../records.ts` lists the parts.
 * Replay, snapshots and the encoding work from these definitions.
 */
import type { WritableMap } from '../metadata/layered-map.ts';

/** Defines fields of the cluster metadata: each one's initial value, and how it is written to a snapshot. */
export type MetadataFieldDefinitions<State, Records> = {
  readonly [Field in keyof State]-?: {
    /** The field's initial value, before any metadata record has been applied. */
    readonly empty: State[Field];
    /**
     * Returns the metadata records that store this field in a snapshot, in a deterministic order. A
     * field added in a new release must return no records while it is unused, because older nodes
     * could not read them during a rolling upgrade.
     */
    readonly snapshot: (state: State) => readonly Records[];
  };
};

export type MetadataRecordDefinitions<Records extends { readonly kind: string }, Target> = {
  readonly [Kind in Records['kind']]: MetadataRecordDefinition<
    Extract<Records, { kind: Kind }>,
    Target
  >;
};

export interface MetadataRecordDefinition<Record, Target> {
  /** Makes the record from decoded fields. Throws a RangeError if an id is invalid. */
  readonly parse: (fields: UnbrandedFields<Record>) => Record;
  /** Checks a metadata record's fields, without looking at the cluster's state. Returns the problem, if any. */
  readonly validate: (record: Record) => string | undefined;
  /** Applies the record. Asserts that it does not contradict the image. */
  readonly replay: (record: Record, draft: Target) => void;
}

/** A mutable working copy of the cluster metadata, to which metadata records are applied. */
export interface MetadataPartDraft<State> {
  /**
   * The fields of the metadata image being built. Replace a field's value instead of mutating it,
   * because older images share that value.
   */
  readonly state: { -readonly [Field in keyof State]: State[Field] };
  /** Returns a mutable copy of `map`, or `map` itself if it is a copy that this draft has already made. */
  readonly writable: <Key, Value>(map: ReadonlyMap<Key, Value>) => WritableMap<Key, Value>;
}

/** All fields of a record, with plain numbers and strings instead of branded ids. */
export type UnbrandedFields<Record> = {
  readonly [Field in Exclude<keyof Record, 'kind'>]: UnbrandedValue<Record[Field]>;
};

export type UnbrandedValue<Value> = Value extends number
  ? number
  : Value extends string
    ? string
    : Value extends Uint8Array
      ? Value
      : { readonly [Key in keyof Value]: UnbrandedValue<Value[Key]> };

/** Returns a map's entries sorted by key, so that equal metadata gives identical snapshots. */
export const sortedByKey = <Key extends string | number, Value>(
  map: Iterable<[Key, Value]>,
): [Key, Value][] => [...map].sort(([a], [b]) => (a < b ? -1 : 1));
