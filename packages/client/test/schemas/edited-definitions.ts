/** One description of a value's fields, and its definition in each format. */
import { defineTopic } from '@relevo/client';
import type { Topic } from '@relevo/client';
import { avro } from '@relevo/client/avro';
import { protobuf } from '@relevo/client/protobuf';
import { z } from 'zod';

export const FORMATS = ['json', 'avro', 'protobuf'] as const;
export type Format = (typeof FORMATS)[number];

export interface Field {
  readonly name: string;
  /** Only Protobuf has it. */
  readonly number: number;
  readonly type: 'int' | 'long' | 'string';
  /** Without a default, the field is required. */
  readonly default?: number | string | undefined;
  /** Only Avro has them. */
  readonly aliases?: readonly string[];
}

const ZOD = { int: z.int32(), long: z.int(), string: z.string() };
const PROTO = { int: 'int32', long: 'int64', string: 'string' };

const zodField = ({ name, type, default: value }: Field) => [
  name,
  value === undefined ? ZOD[type] : ZOD[type].default(value),
];

const protoField = ({ name, number, type, default: value }: Field) =>
  value === undefined
    ? `required ${PROTO[type]} ${name} = ${number};`
    : `optional ${PROTO[type]} ${name} = ${number} [default = ${JSON.stringify(value)}];`;

const SCHEMAS = {
  json: (fields: readonly Field[]) => z.object(Object.fromEntries(fields.map(zodField))),
  avro: (fields: readonly Field[]) =>
    avro(
      JSON.stringify({
        type: 'record',
        name: 'Order',
        fields: fields.map(({ name, type, default: value, aliases }) => ({
          name,
          type,
          default: value,
          aliases,
        })),
      }),
    ),
  protobuf: (fields: readonly Field[]) =>
    protobuf({
      text: `syntax = "proto2"; message Order { ${fields.map(protoField).join(' ')} }`,
      references: [],
    }),
};

/** The topic is named after its format. */
export const topicWith = (format: Format, fields: readonly Field[]): Topic =>
  defineTopic(format, { value: SCHEMAS[format](fields) });
