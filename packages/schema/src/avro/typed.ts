/** Avro for typed topics. */
import { exactJsonText } from '../exact-json.ts';
import { PayloadError } from '../schema.ts';
import type { SchemaDefinition, TypedSchema } from '../typed-schema.ts';
import { AvroValueDecoder } from './decoder.ts';
import { AvroValueEncoder } from './encoder.ts';
import type { AvroNamedTypes, Infer, AvroPrimitiveTypeMap } from './infer.ts';
import { parseAvroTypes, avroSchemaSourceOf } from './parser.ts';
import { AvroSchemaResolver } from './resolution.ts';
import { AVRO_WORK_STEPS_MAX } from './walk.ts';

/** A client's work budget for one value. It is higher than a broker's, whose thread also serves others. */
const CLIENT_STEPS_MAX = 40 * AVRO_WORK_STEPS_MAX;

export interface AvroSchema<In, Out = In, Named = never> extends TypedSchema<In, Out> {
  /** The full name of the type, or its kind if it has no name. */
  readonly name: string;
  /** Only the compiler sees this property. It carries the named types to schemas that refer to this one. */
  readonly '~named'?: { readonly types: Named };
}

/** An Avro schema that defines types for another schema. `subject` defaults to the type's full name. */
export type AvroReference =
  | AvroSchema<never, unknown, unknown>
  | { readonly subject: string; readonly schema: AvroSchema<never, unknown, unknown> }
  | SchemaDefinition['references'][number];

type NamedBy<R> = R extends { schema: infer S }
  ? NamedBy<S>
  : R extends AvroSchema<never, unknown, infer Named>
    ? unknown extends Named
      ? never
      : Named
    : never;
/** The schema type inferred from a literal `S`. For `any`, as from `JSON.parse`, the values are `unknown`. */
type Inferred<S, Named> = unknown extends S
  ? AvroSchema<unknown>
  : AvroSchema<Infer<S, Named, true>, Infer<S, Named, false>, Named>;

/**
 * An Avro schema for a topic's keys or values, whose static types are inferred from the literal. Longs are bigints,
 * decimals are strings, and a `timestamp-millis` is a Date. Throws a `SchemaError` if the schema is invalid.
 */
export function avro<
  const S extends object | keyof AvroPrimitiveTypeMap,
  const R extends readonly AvroReference[],
>(
  schema: S,
  options?: { readonly references?: R },
): Inferred<S, AvroNamedTypes<S> | NamedBy<R[number]>>;
/** An Avro schema from JSON text or an object, with the static types that you state. */
export function avro<In = unknown, Out = In>(
  schema: string | object,
  options?: { readonly references?: readonly AvroReference[] },
): AvroSchema<In, Out>;
export function avro(
  schema: string | object,
  { references = [] }: { readonly references?: readonly AvroReference[] } = {},
): AvroSchema<never, unknown, unknown> {
  const isText = typeof schema === 'string' && !/^\w+$/.test(schema);
  const definition = {
    text: isText ? schema : exactJsonText(schema),
    references: references.map(referenceOf),
  };
  const own = avroSchemaSourceOf(definition);
  // Parse a schema string leniently: it may come from a registry that allows bad names or defaults.
  const { root } = parseAvroTypes(own, isText ? 'none' : 'literal');
  return {
    schemaType: 'AVRO',
    definition,
    name: root.name,
    recordName: root.kind === 'record' ? root.name : undefined,
    hasMaps: [own, ...own.imports].some(({ text }) => /"type"\s*:\s*"map"/.test(text)),
    encode: (value) => ({
      bytes: new AvroValueEncoder(CLIENT_STEPS_MAX).payload(root, value, 'typed'),
      message: [],
    }),
    reader: (source) => {
      const writer = source && parseAvroTypes(source).root;
      const options = {
        form: 'typed',
        resolution: new AvroSchemaResolver(),
        steps: CLIENT_STEPS_MAX,
      } as const;
      return ({ bytes }) => {
        if (!writer) throw new PayloadError({ path: '', message: 'Avro data needs a schema id' });
        return new AvroValueDecoder(writer, bytes, options).decode(root);
      };
    },
  };
}

function referenceOf(reference: AvroReference): SchemaDefinition['references'][number] {
  const { name, definition } = 'schema' in reference ? reference.schema : reference;
  return { name, subject: 'subject' in reference ? reference.subject : name, definition };
}
