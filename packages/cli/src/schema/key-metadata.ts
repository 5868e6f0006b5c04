/** Chooses how record keys are serialized under a new key schema, in the same way as the SDK's producer does. */
import { RelevoError } from '@relevo/client';
import type { Admin } from '@relevo/client';
import { firstKeySchemaMetadata, hasAmbiguousKeyEncoding } from '@relevo/client/internal';
import type { SchemaSource } from '@relevo/schema/schema';
import type { CandidateSchema } from './candidates.ts';

/** Matches the declaration of a map type in an Avro or Protobuf schema. */
const MAP = /"type"\s*:\s*"map"|\bmap\s*</;

export async function chooseKeySchemaSerialization(
  admin: Admin,
  { subject, type, text, uses = [] }: CandidateSchema,
  source: SchemaSource,
): Promise<string> {
  const definition = { text, references: [] };
  let metadata = '';
  for (const use of uses.filter(({ part }) => part === 'key')) {
    const hasMaps = use.hasMaps ?? [source, ...source.imports].some((each) => MAP.test(each.text));
    if (!hasAmbiguousKeyEncoding({ schemaType: type, definition, hasMaps })) return '';
    metadata = await firstKeySchemaMetadata(admin.schemas, { subject }, use, () =>
      isEmpty(admin, use.topic),
    );
    if (metadata === '') break;
  }
  return metadata;
}

async function isEmpty(admin: Admin, topic: string): Promise<boolean> {
  try {
    return (await admin.listOffsets({ topic })).every(({ offset }) => offset === 0);
  } catch (error) {
    if (!(error instanceof RelevoError)) throw error;
    // A topic that does not exist counts as empty. After any other error, such as denied access,
    // assume that the topic has records.
    return error.code === 'UNKNOWN_TOPIC_OR_PARTITION';
  }
}
