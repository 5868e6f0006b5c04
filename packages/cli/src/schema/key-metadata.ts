/** Chooses how a new subject's keys are serialized, as a typed producer would at its first send. */
import { RelevoError } from '@relevo/client';
import type { Admin } from '@relevo/client';
import { firstKeyMetadata, hasKeyForms } from '@relevo/client/internal';
import type { SchemaSource } from '@relevo/schema/schema';
import type { Candidate } from './candidates.ts';

/** A map in the text of Avro or Protobuf. */
const MAP = /"type"\s*:\s*"map"|\bmap\s*</;

export async function keyMetadataOf(
  admin: Admin,
  { subject, type, text, uses = [] }: Candidate,
  source: SchemaSource,
): Promise<string> {
  const definition = { text, references: [] };
  let metadata = '';
  for (const use of uses.filter(({ part }) => part === 'key')) {
    const hasMaps = use.hasMaps ?? [source, ...source.imports].some((each) => MAP.test(each.text));
    if (!hasKeyForms({ schemaType: type, definition, hasMaps })) return '';
    metadata = await firstKeyMetadata(admin.schemas, { subject }, use, () =>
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
    // A missing topic is empty. After any other error, such as a missing ACL, assume that it has
    // records.
    return error.code === 'UNKNOWN_TOPIC_OR_PARTITION';
  }
}
