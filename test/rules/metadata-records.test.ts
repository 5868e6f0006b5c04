/** The examples come from the .proto file, so a new kind of record is tested without a change here. */
import { resolve } from 'node:path';
import { metadataRecordFromWire, metadataRecordToWire } from '@relevo/node/metadata/record-codec';
import { MetadataRecordCodec } from '@relevo/rpc/gen/cluster/metadata-records';
import protobuf from 'protobufjs';
import { expect, test } from 'vitest';

const root = new protobuf.Root();
root.resolvePath = (_, file) => resolve(import.meta.dirname, '../../proto', file);
root.loadSync('relevo/cluster/v1/metadata_records.proto').resolveAll();
const RECORD = root.lookupType('MetadataRecord');

/** No field has its default, and numbers and strings differ, so lost and swapped fields show. */
function exampleOf(field: protobuf.Field, seed: number): unknown {
  const one = valueOf(field, seed);
  if (field.map) return { [seed]: one };
  return field.repeated ? [one, valueOf(field, seed + 100), valueOf(field, seed + 200)] : one;
}

/** Fields that take only certain words. */
const WORDS: Readonly<Record<string, string>> = {
  reason: 'balance',
  rebalance: 'requested',
  mechanism: 'SCRAM-SHA-512',
  action: 'write',
  type: 'group',
  phase: 'promoting',
  cause: 'disk',
  'ClientQuota.name': 'consumer_byte_rate',
};

function valueOf({ name, type, resolvedType, parent }: protobuf.Field, seed: number): unknown {
  if (resolvedType instanceof protobuf.Type) {
    return Object.fromEntries(
      resolvedType.fieldsArray.map((field) => [field.name, exampleOf(field, seed * 10 + field.id)]),
    );
  }
  if (resolvedType instanceof protobuf.Enum) return Object.values(resolvedType.values).at(-1);
  if (type === 'bytes') return Uint8Array.of(seed);
  // Valid as an id, too.
  if (type === 'string')
    return WORDS[name] ?? WORDS[`${parent?.name}.${name}`] ?? String(seed).padStart(22, 'x');
  return type === 'bool' ? true : seed;
}

test.each(RECORD.fieldsArray)('a $name record keeps all its fields', (field) => {
  const example = RECORD.fromObject({ [field.name]: exampleOf(field, 0) });
  const message = MetadataRecordCodec.decode(RECORD.encode(example).finish());
  const bytes = MetadataRecordCodec.encode(metadataRecordToWire(metadataRecordFromWire(message)));
  expect(MetadataRecordCodec.decode(bytes)).toEqual(message);
});
