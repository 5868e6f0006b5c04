/** The client's interface to a schema: its TypeScript types, the text to register, and how to encode and decode. */
import type { SchemaFinding, PayloadWithoutSchemaId, SchemaSource, SchemaType } from './schema.ts';

/** A schema's text, and the schemas that it references, which must be registered first. */
export interface SchemaDefinition {
  readonly text: string;
  readonly references: readonly {
    /** The name by which the schema's text refers to it: an Avro name, a Protobuf import, or a `$ref`. */
    readonly name: string;
    readonly subject: string;
    readonly definition: SchemaDefinition;
  }[];
}

/** Says where a value to be produced comes from, so that schema transforms are not applied to it twice. */
export interface ProducedValueSchemaOrigin {
  /**
   * Where the value to produce comes from. `read`: it was consumed from a topic. `derived`: the
   * user's code computed it from a consumed value. `input` or `output`: the user has declared that
   * the schema's transforms are still to be applied, or were already applied.
   */
  readonly kind: 'read' | 'derived' | 'input' | 'output';
  /** The original JSON of the consumed record, if its schema's transforms or defaults changed it. */
  readonly source?: unknown;
}

/** A field whose value a schema's transform changes but whose type it keeps, as from 500 (cents) to 5 (euros). */
export interface SchemaTransformedField {
  readonly path: string;
  readonly output: unknown;
}

export interface TypedSchema<In, Out = In> {
  readonly schemaType: SchemaType;
  readonly definition: SchemaDefinition;
  /** The full name of the Avro record or Protobuf message, or the JSON Schema's `title`. */
  readonly recordName: string | undefined;
  /** Throws a `PayloadError` if the value does not fit. */
  readonly encode: (value: In) => PayloadWithoutSchemaId;
  /** Encodes a key without normalizing its property order, for topics whose keys are not in canonical form. */
  readonly encodeAsSent?: (key: In) => PayloadWithoutSchemaId;
  /** Undoes the schema's transforms on data from a consumed record, so that producing it does not repeat them. */
  readonly inputOf?: (value: unknown, from: ProducedValueSchemaOrigin) => unknown;
  /** Finds a field whose value the schema transforms without changing its type, as from cents to euros. */
  readonly conversionOf?: (
    value: unknown,
    payload?: PayloadWithoutSchemaId,
  ) => SchemaTransformedField | undefined;
  /** Whether the Avro or Protobuf schema has a map. Equal maps can encode differently, depending on entry order. */
  readonly hasMaps?: boolean;
  /**
   * Returns a decoder for payloads written with the schema `writer`. The decoder may throw a
   * `PayloadError`. For Protobuf, `writer` holds serialized descriptors. For JSON without a schema
   * id, `writer` is undefined, and `onDropped` reports the first unknown property that is stripped.
   */
  readonly reader: (
    writer: SchemaSource | undefined,
    onDropped?: (finding: SchemaFinding) => void,
  ) => (payload: PayloadWithoutSchemaId) => Out;
}

/** Source code that makes a `TypedSchema`, for `relevo schema types`. */
export interface GeneratedSchemaCode {
  /** The import statements that `code` needs. Duplicates among several schemas are removed. */
  readonly imports: readonly string[];
  /** Exports the type NAME and the constant NAMESchema. All other names that it declares begin with `NAME_`. */
  readonly code: string;
}
