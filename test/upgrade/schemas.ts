/** Schemas for the recorded data directories. Every later version must give the same texts the same ids. */
import type { Relevo } from '@relevo/client';

const TEXTS = [
  {
    subject: 'inner',
    type: 'AVRO',
    text: '{"name":"a.Inner","type":"fixed","size":4,"logicalType":"decimal","precision":5}',
  },
  {
    subject: 'outer',
    type: 'AVRO',
    text: '["null","a.Inner"]',
    references: [{ name: 'a.Inner', subject: 'inner', version: 1 }],
  },
  {
    subject: 'a/b.proto',
    type: 'PROTOBUF',
    text: 'syntax="proto3"; message M { optional int64 n = 1; map<string, M> m = 2; }',
  },
  { subject: 'soft', type: 'JSON', text: '{ "type": "integer", "maximum": 9223372036854775807 }' },
  {
    subject: 'hard',
    type: 'JSON',
    text: '{ "type": "string" }',
    metadata: '{"properties":{"a":"b"}}',
  },
] as const;

/** What `readSchemas` must return. */
export const SCHEMAS = ['1 v1', '2 v1', '3 v1', '4 v2', '5 v1', 'FULL'];

export async function recordSchemas({ admin: { schemas } }: Relevo): Promise<void> {
  for (const schema of TEXTS) await schemas.register(schema);
  await schemas.alter({ subject: 'outer', compatibility: 'FULL' });
  await schemas.delete({ subject: 'soft' });
  for (const permanent of [false, true]) await schemas.delete({ subject: 'hard', permanent });
}

export async function readSchemas({ admin: { schemas } }: Relevo): Promise<string[]> {
  const versions = await Promise.all(TEXTS.map((schema) => schemas.register(schema)));
  return [
    ...versions.map(({ id, version }) => `${id} v${version}`),
    (await schemas.settings('outer')).compatibility,
  ];
}

/** Both use ids that have other meanings in the default context. The second one is unchecked. */
const IMPORTED = [
  { subject: ':.prod:inner', type: 'JSON', text: '{"type":"string"}', id: 1 },
  {
    subject: ':.prod:outer',
    type: 'JSON',
    text: '{"allOf":[{"$ref":"inner.json"}],"pattern":"(?i)a++"}',
    references: [{ name: 'inner.json', subject: 'inner', version: 1 }],
    id: 2,
  },
] as const;

/** What `readContexts` must return. */
export const CONTEXTS = [
  { id: 1, text: IMPORTED[0].text, imports: [], isUnchecked: false },
  { id: 2, text: IMPORTED[1].text, imports: [IMPORTED[0].text], isUnchecked: true },
  'FORWARD',
];

export async function recordContexts({ admin: { schemas } }: Relevo): Promise<void> {
  await schemas.alter({ subject: ':.prod:', mode: 'IMPORT' });
  for (const schema of IMPORTED) await schemas.register(schema);
  await schemas.alter({ subject: ':.prod:', mode: '', compatibility: 'FORWARD' });
}

export async function readContexts({ admin: { schemas } }: Relevo): Promise<unknown[]> {
  const found = [];
  for (const schema of IMPORTED) {
    const { id } = await schemas.register({ ...schema, id: 0 });
    const { text, imports, unchecked } = await schemas.get({ id, preferredSubject: ':.prod:' });
    found.push({
      id,
      text,
      imports: imports.map((one) => one.text),
      isUnchecked: unchecked !== '',
    });
  }
  return [...found, (await schemas.settings(':.prod:outer')).compatibility];
}
