/**
 * Decodes records by their schemas, for --decode and --decode-keys. A record that cannot be decoded
 * is printed raw, and the command exits with an error after printing the remaining records.
 */
import { isUtf8 } from 'node:buffer';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import type { RecordKeyOrValuePart } from '@relevo/schema/framing';
import {
  WriterSchemaCache,
  withoutSchemaIdHeader,
  type SchemaPayloadSplitter,
} from '@relevo/schema/json-records';
import { PayloadError } from '@relevo/schema/schema';
import type { CommandContext } from './context.ts';
import { CommandError } from './exit-codes.ts';
import { recordWith } from './record-json.ts';
import type { PrintableRecord } from './record-json.ts';
import { formatCountWithNoun } from './units.ts';

const NOTES_MAX = 10;
const RETRY_MS = 1_000;

export interface SchemaDecodeFlags {
  readonly decode?: boolean;
  readonly decodeKeys?: boolean;
}

export const withSchemaDecodeOptions = (command: Command): Command =>
  command
    .option('--decode', 'show values with a schema id (Avro, Protobuf, JSON Schema) as JSON')
    .option('--decode-keys', 'the same for keys');

export class RecordDecoder {
  readonly #context: CommandContext;
  readonly #parts: RecordKeyOrValuePart[] = [];
  readonly #writers: WriterSchemaCache;
  #failures = 0;

  constructor(context: CommandContext, { decode, decodeKeys }: SchemaDecodeFlags) {
    this.#context = context;
    if (decodeKeys === true) this.#parts.push('key');
    if (decode === true) this.#parts.push('value');
    const { connect, out, signal } = context;
    // Retry a schema lookup for as long as its error is retriable, without a time limit.
    this.#writers = new WriterSchemaCache(async (query) => {
      for (; ; await sleep(RETRY_MS, undefined, { signal })) {
        try {
          return await (await connect()).admin.schemas.get({ ...query, signal });
        } catch (thrown) {
          if (
            !(thrown instanceof Error && 'retriable' in thrown && thrown.retriable === true) ||
            !out.open
          )
            throw thrown;
          out.note(`${thrown.message}; still retrying`);
        }
      }
    });
  }

  /** Loads the schemas of these records, and returns a function that decodes any one of them. */
  async load<Shown extends PrintableRecord>(
    records: readonly Shown[],
  ): Promise<(record: Shown) => Shown> {
    if (this.#parts.length === 0) return (record) => record;
    const unframe = await this.#writers.load(records, this.#parts);
    return (record) =>
      this.#parts.reduce((each, part) => this.#decoded(each, part, unframe), record);
  }

  /** Throws if a record could not be decoded. */
  finish(): void {
    if (this.#failures > 0)
      throw new CommandError(
        `${formatCountWithNoun(this.#failures, 'key or value', 'keys or values')} could not be decoded; the output has the stored bytes`,
      );
  }

  #decoded<Shown extends PrintableRecord>(
    record: Shown,
    part: RecordKeyOrValuePart,
    unframe: SchemaPayloadSplitter,
  ): Shown {
    const { topic, partition, offset, headers, schemaIds } = record;
    try {
      const found = unframe(record, part);
      const json = found?.schema.toJson(found.payload) ?? plainJson(record[part]);
      if (json === undefined) return record;
      return recordWith(record, {
        [part]: Buffer.from(json.replace(/[\r\n]/g, ' ')),
        headers: withoutSchemaIdHeader(headers, part),
        schemaIds: { ...schemaIds, [part]: found?.id ?? null },
      });
    } catch (thrown) {
      if (!(thrown instanceof PayloadError)) throw thrown;
      if (this.#failures++ < NOTES_MAX)
        this.#context.out.note(
          `cannot decode the ${part} at offset ${offset} of ${topic}-${partition}: ${thrown.message}`,
        );
      return record;
    }
  }
}

/** Returns the text if it is a JSON object or array, which HTTP and MQTT clients write without a schema id. */
function plainJson(bytes: Uint8Array | null): string | undefined {
  const text = bytes !== null && isUtf8(bytes) ? Buffer.from(bytes).toString() : '';
  try {
    return /^\s*[[{]/.test(text) && JSON.parse(text) ? text : undefined;
  } catch {
    // Text that is not JSON is shown unchanged.
    return undefined;
  }
}
