/**
 * The MQTT coordinators keep their state in tables. Each row is one record in their internal topic:
 *
 *     key   = the table's name, "/", the row's id
 *     value = the row's fields as JSON, a line feed, the row's raw bytes
 */
import { concatBytes, utf8Decode, utf8Encode } from '@relevo/base/bytes';
import type { CoordinatorRecord } from '../shard.ts';

const LINE_FEED = 0x0a;
const ROW_BYTES = 300;
/** The estimated heap size of a Uint8Array object. Its content is outside the heap. */
const ARRAY_BYTES = 300;

/** A row of an MQTT coordinator's state. The field `bytes` is stored raw, and all other fields as JSON. */
export type MqttStateRow = object & { readonly bytes?: Uint8Array };

/** An MQTT message in the form in which coordinators store it. `name` is its MQTT topic name. */
export interface PackedMqttMessage {
  readonly name: string;
  readonly headers: readonly (readonly [key: string, base64: string])[];
  readonly bytes?: Uint8Array;
}

export function packMqttStateRow({
  bytes = new Uint8Array(),
  ...fields
}: MqttStateRow): Uint8Array {
  return concatBytes([utf8Encode(`${JSON.stringify(fields)}\n`), bytes]);
}

/** Decodes a row of MQTT state. The payload is copied, so that it does not keep a whole log batch in memory. */
export function unpackMqttStateRow(packed: Uint8Array): MqttStateRow {
  const end = packed.indexOf(LINE_FEED) + 1;
  const fields = JSON.parse(utf8Decode(packed.subarray(0, end))) as object;
  return end < packed.length ? { ...fields, bytes: new Uint8Array(packed.subarray(end)) } : fields;
}

type OnReplay<Value> = (id: string, row: Value | undefined, before: Value | undefined) => void;

export class MqttStateTable<Value extends MqttStateRow> {
  readonly rows: Map<string, Value> = new Map();
  readonly #sizes = new Map<string, number>();
  readonly #prefix: string;
  readonly #onReplay: OnReplay<Value> | undefined;
  #bytes = 0;
  #heapBytes = 0;

  constructor(name: string, onReplay?: OnReplay<Value>) {
    this.#prefix = `${name}/`;
    this.#onReplay = onReplay;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** The estimated heap size of all rows and their ids. Payloads are outside the heap, and do not count. */
  get heapBytes(): number {
    return this.#heapBytes;
  }

  /** Returns the log records that set or delete a row. The table changes only when they are passed to `replay`. */
  write(id: string, row: Value | undefined): CoordinatorRecord[] {
    if (row === undefined && !this.rows.has(id)) return [];
    return [
      {
        key: utf8Encode(this.#prefix + id),
        value: row === undefined ? null : packMqttStateRow(row),
      },
    ];
  }

  replay(key: string, value: Uint8Array | null): void {
    if (!key.startsWith(this.#prefix)) return;
    const id = key.slice(this.#prefix.length);
    const before = this.rows.get(id);
    this.#heapBytes -= this.#heapOf(id);
    this.#bytes -= this.#sizes.get(id) ?? 0;
    if (value === null) {
      this.rows.delete(id);
      this.#sizes.delete(id);
    } else {
      // The cast is safe, because only `write` makes these records.
      this.rows.set(id, unpackMqttStateRow(value) as Value);
      this.#sizes.set(id, ROW_BYTES + value.length);
      this.#bytes += ROW_BYTES + value.length;
    }
    this.#heapBytes += this.#heapOf(id);
    this.#onReplay?.(id, this.rows.get(id), before);
  }

  #heapOf(id: string): number {
    const size = this.#sizes.get(id);
    if (size === undefined) return 0;
    const payload = this.rows.get(id)?.bytes;
    return size + id.length + (payload === undefined ? 0 : ARRAY_BYTES - payload.length);
  }
}
