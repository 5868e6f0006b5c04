/** Encodes JSON input with registered schemas, for `produce --encode` and `--encode-keys`. */
import type { Command } from 'commander';
import { escapeControlCharacters } from '@relevo/base/printable';
import type { RecordKeyOrValuePart } from '@relevo/schema/framing';
import {
  schemaEncoderFor,
  withoutSchemaIdHeader,
  type SchemaEncoder,
} from '@relevo/schema/json-records';
import { PayloadError } from '@relevo/schema/schema';
import type { CommandContext } from './context.ts';
import { CommandError } from './exit-codes.ts';

export interface SchemaEncodeFlags {
  readonly encode?: boolean;
  readonly encodeKeys?: boolean;
  readonly valueSchema?: string;
  readonly keySchema?: string;
}

export const withSchemaEncodeOptions = (command: Command): Command =>
  command
    .option('--encode', 'values are JSON: write them with the latest schema of TOPIC-value')
    .option('--encode-keys', 'the same for keys, with TOPIC-key')
    .option(
      '--value-schema <schema>',
      'encode values with SUBJECT@VERSION#MESSAGE; each piece is optional',
    )
    .option('--key-schema <schema>', 'the same for keys');

export type RecordSchemaEncoders = ReadonlyMap<RecordKeyOrValuePart, SchemaEncoder>;

/** Loads the encoders that the options ask for. It connects to the cluster only if there are any. */
export async function loadSchemaEncoders(
  { connect }: CommandContext,
  topic: string,
  options: SchemaEncodeFlags,
): Promise<RecordSchemaEncoders> {
  const encoders = new Map<RecordKeyOrValuePart, SchemaEncoder>();
  for (const part of ['key', 'value'] as const) {
    const choice = options[`${part}Schema`];
    if (choice === undefined && options[part === 'key' ? 'encodeKeys' : 'encode'] !== true)
      continue;
    const { schemas } = (await connect()).admin;
    encoders.set(
      part,
      await schemaEncoderFor((query) => schemas.get(query), topic, part, choice ?? ''),
    );
  }
  return encoders;
}

interface Line extends Partial<Record<RecordKeyOrValuePart, Uint8Array | null>> {
  readonly headers: readonly (readonly [string, unknown])[];
}

export function encodeLineWithSchemas<Given extends Line>(
  given: Given,
  encoders: RecordSchemaEncoders,
  lineNumber: number,
): Given {
  let record = given;
  if (encoders.size === 0) return record;
  for (const [part, encode] of encoders) {
    const data = record[part];
    try {
      if (data)
        record = {
          ...record,
          [part]: encode(data),
          headers: withoutSchemaIdHeader(record.headers, part),
        };
    } catch (thrown) {
      if (!(thrown instanceof PayloadError)) throw thrown;
      throw new CommandError(
        `line ${lineNumber}: the ${part} does not fit its schema: ${escapeControlCharacters(thrown.message)}`,
      );
    }
  }
  return record;
}
