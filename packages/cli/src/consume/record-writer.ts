import type { ConsumedRecord } from '@relevo/client';
import type { Output } from '../output.ts';
import type { RecordDecoder } from '../record-decoder.ts';
import type { RecordFormat } from '../record-format.ts';

export type RawRecord = ConsumedRecord<Buffer | null, Buffer | null>;

/** Records are written in chunks of about this size: one write per record would cost more than the rest. */
const WRITE_BYTES = 64 * 1024;

/** Formats records and writes them in chunks. Pending records never wait for more to arrive. */
export class RecordWriter {
  records = 0;
  readonly #format: RecordFormat;
  readonly #decoder: RecordDecoder;
  readonly #out: Output;
  readonly #max: number;
  #parts: Uint8Array[] = [];
  #bytes = 0;
  #scheduled: NodeJS.Immediate | undefined;
  /** The last scheduled write; the next call of `write` waits for it. */
  #written: Promise<void> = Promise.resolve();

  constructor(out: Output, format: RecordFormat, max: number, decoder: RecordDecoder) {
    this.#out = out;
    this.#format = format;
    this.#decoder = decoder;
    this.#max = max;
  }

  /** Whether no more records are wanted. */
  get done(): boolean {
    return this.records >= this.#max || !this.#out.open;
  }

  /** Resolves to the format for these records, when their schemas are loaded. */
  async formatFor(records: readonly RawRecord[]): Promise<(record: RawRecord) => Uint8Array> {
    const decode = await this.#decoder.load(records);
    return (record) => this.#format(decode(record));
  }

  async write(records: readonly RawRecord[]): Promise<void> {
    return this.writeAll(records, await this.formatFor(records));
  }

  /** Writes `items` as they are formatted by `format`, one record each. */
  async writeAll<Item>(items: readonly Item[], format: (item: Item) => Uint8Array): Promise<void> {
    await this.#written;
    for (const item of items) {
      if (this.done) return;
      this.records++;
      const part = format(item);
      this.#parts.push(part);
      this.#bytes += part.length;
      if (this.#bytes >= WRITE_BYTES) await this.flush();
    }
    if (this.#bytes === 0) return;
    this.#scheduled ??= setImmediate(() => {
      this.#written = this.flush();
    });
  }

  flush(): Promise<void> {
    clearImmediate(this.#scheduled);
    this.#scheduled = undefined;
    if (this.#bytes === 0) return Promise.resolve();
    const whole = Buffer.concat(this.#parts, this.#bytes);
    this.#parts = [];
    this.#bytes = 0;
    return this.#out.bytes(whole);
  }
}
