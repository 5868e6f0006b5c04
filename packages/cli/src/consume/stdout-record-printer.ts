import type { ConsumedRecord } from '@relevo/client';
import type { CliOutput } from '../cli-output.ts';
import type { RecordDecoder } from '../record-decoder.ts';
import type { RecordFormat } from '../record-format.ts';
import type { schemaGuidAdder } from '../schema/exported-ids.ts';

export type UndecodedConsumedRecord = ConsumedRecord<Buffer | null, Buffer | null>;

/** Output is written to stdout in chunks of about this size, because one write per record would be slow. */
const WRITE_BYTES = 64 * 1024;

/** Formats records and writes them to stdout in chunks. A partial chunk is flushed on the next event-loop turn. */
export class StdoutRecordPrinter {
  records = 0;
  readonly #format: RecordFormat;
  readonly #decoder: RecordDecoder;
  readonly #loadGuids: ReturnType<typeof schemaGuidAdder> | undefined;
  readonly #out: CliOutput;
  readonly #max: number;
  #parts: Uint8Array[] = [];
  #bytes = 0;
  #scheduled: NodeJS.Immediate | undefined;
  /** Resolves when the latest background flush to stdout is done. Further records wait for it. */
  #written: Promise<void> = Promise.resolve();

  constructor(
    out: CliOutput,
    format: RecordFormat,
    max: number,
    decoder: RecordDecoder,
    loadGuids?: ReturnType<typeof schemaGuidAdder>,
  ) {
    this.#out = out;
    this.#format = format;
    this.#decoder = decoder;
    this.#loadGuids = loadGuids;
    this.#max = max;
  }

  /** Whether the --max limit on records is reached, or stdout is closed. */
  get done(): boolean {
    return this.records >= this.#max || !this.#out.open;
  }

  /** Loads the schemas of these records, and returns a function that decodes and formats any one of them. */
  async formatFor(
    records: readonly UndecodedConsumedRecord[],
  ): Promise<(record: UndecodedConsumedRecord) => Uint8Array> {
    const decode = await this.#decoder.load(records);
    const addGuids = await this.#loadGuids?.(records);
    return (record) => this.#format(addGuids ? addGuids(decode(record)) : decode(record));
  }

  async write(records: readonly UndecodedConsumedRecord[]): Promise<void> {
    return this.writeAll(records, await this.formatFor(records));
  }

  /** Formats each item and writes it to stdout. Each counts as one record towards --max. */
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
