/** Sources and sinks for the results of `defineTopic`. Between them, keys are text and values are plain data, as always. */
import { defineTopic, serializers } from '@relevo/client';
import type { Topic } from '@relevo/client';
import { encodeRecord, isTopic, partDecoder } from '@relevo/client/internal';
import type { Registry } from '@relevo/client/internal';
import type { Codec } from './codec.ts';
import { rememberBytes } from './codec.ts';
import type { Fields, RecordBytes } from './deserialization.ts';
import { outputOf } from './output-format.ts';
import { textOf } from './record-text.ts';
import { keyText } from './values.ts';

export const nameOf = (topic: string | Topic): string => (isTopic(topic) ? topic.name : topic);

/** Only then is the partition of a record that of its key's text. */
export const hasTextKeys = ({ key }: Topic): boolean => key.serializer === serializers.string;

/** Throws `SchemaPending`, or why the record is invalid. The test driver has no registry. */
export function decodeFields(
  topic: Topic,
  record: RecordBytes,
  registry: Registry | undefined,
): Fields {
  const key =
    record.key &&
    (hasTextKeys(topic) ? textOf(record.key, 'key') : partDecoder(topic.key, record, registry)());
  const value = record.value && (partDecoder(topic.value, record, registry)() ?? null);
  if (topic.value.serializer && record.value) rememberBytes(value, record.value);
  return { key: keyText(typeof key === 'object' && key !== null ? outputOf(key) : key), value };
}

/** Protobuf messages are stored as their bytes, because they can have prototypes, and any version can read those. */
export function topicCodec(topic: Topic): Codec {
  const { schema, serializer } = topic.value;
  if (schema?.schemaType !== 'PROTOBUF') return serializer && { kind: 'source', serializer };
  const stored = defineTopic(topic.name, { value: schema });
  return {
    kind: 'storedAs',
    serializer: {
      serialize: (value) => encodeRecord(stored, { key: null, value, headers: [] }).value,
      deserialize: (value) =>
        partDecoder(stored.value, { key: null, value, headers: [] }, undefined)(),
    },
  };
}
