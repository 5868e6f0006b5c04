/**
 * Checks only the schema id of a key or value, also on topics that validate no payloads. A key
 * without its id has other bytes, and so another partition. An erased id cannot be decoded.
 */
import { utf8Encode } from '@relevo/base/bytes';
import {
  KEPT_WORK_LEVEL,
  METADATA_VERSION,
  finalizedFeatureLevel,
} from '@relevo/controller/cluster/features';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { subjectInTopicContext } from '@relevo/controller/schemas/contexts';
import {
  hasErasedVersion,
  schemasByIdOrDigest,
  subjectVersionsOf,
} from '@relevo/controller/schemas/lookups';
import { topicSettings } from '@relevo/controller/settings/topic-config';
import { schemaContextOfSubject } from '@relevo/domain/schema-contexts';
import type { RecordCursorView } from '@relevo/replicas/partition-io';
import { SCHEMA_ID_HEADERS, schemaIdOf } from '@relevo/schema/framing';
import type { RecordKeyOrValuePart, SchemaId } from '@relevo/schema/framing';
import type { SchemaMismatch } from './key-or-value-check.ts';

export interface SchemaIdCheck {
  readonly part: RecordKeyOrValuePart;
  readonly mismatchOf: (record: RecordCursorView) => SchemaMismatch | undefined;
}

/** Whether the topic says that its keys need not begin with a schema id: they may be plain, or have it in a header. */
export const allowsPlainKeys = ({ config }: Pick<LiveTopic, 'config'>): boolean =>
  config.has('schema.id.required') && !topicSettings(config).schemaIdRequired;

/** Returns the checks that a topic needs. Most topics need none. */
export function schemaIdChecks(image: ClusterImage, topic: LiveTopic): SchemaIdCheck[] {
  if (finalizedFeatureLevel(image.features, METADATA_VERSION) < KEPT_WORK_LEVEL) return [];
  const { name } = topic;
  const hasPlainKeys = allowsPlainKeys(topic);
  return (['key', 'value'] as const).flatMap((part) => {
    const subject = subjectInTopicContext(image, name, `${name}-${part}`);
    const needsId = part === 'key' && !hasPlainKeys && subjectVersionsOf(image, subject).length > 0;
    if (!needsId && !hasErasedVersion(image, subject)) return [];
    const header = utf8Encode(SCHEMA_ID_HEADERS[part]);
    let accepted: SchemaId | undefined;
    const mismatchOf = (record: RecordCursorView): SchemaMismatch | undefined => {
      const data = record[part];
      if (data === null) return undefined;
      const id = schemaIdOf(data, (record.hasHeaders && record.lastHeader(header)) || undefined);
      if (id === undefined) return needsId ? PLAIN_KEY : undefined;
      if (id === accepted) return undefined;
      if (schemasByIdOrDigest(image, id, schemaContextOfSubject(subject))[0]?.text === '') {
        const message = `the ${part} names schema ${id}, which was deleted permanently: register it again, as a typed producer does when it restarts`;
        return { message, dependsOnRegistry: true };
      }
      accepted = id;
      return undefined;
    };
    return { part, mismatchOf };
  });
}

const PLAIN_KEY: SchemaMismatch = {
  message:
    'the key has no schema id, so it would not reach the partition of the same key with one: encode it with defineTopic, ' +
    "?encode=true or --encode-keys; if no key of this topic begins with an id, set the topic's schema.id.required to false",
  dependsOnRegistry: false,
};
