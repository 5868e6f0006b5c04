/** A schema in a user's program. It gives the static types, what is registered, and the bytes. */
import type { Payload, SchemaSource, SchemaType } from './schema.ts';

/** A schema with all that must be registered before it. */
export interface SchemaDefinition {
  readonly text: string;
  readonly references: readonly {
    /** What the text calls it: an Avro name, a Protobuf import, or a `$ref`. */
    readonly name: string;
    readonly subject: string;
    readonly definition: SchemaDefinition;
  }[];
}

export interface TypedSchema<In, Out = In> {
  readonly schemaType: SchemaType;
  readonly definition: SchemaDefinition;
  /** The full name of the record or message, or the `title`. */
  readonly recordName: string | undefined;
  /** Throws a `PayloadError` if the value does not fit. */
  readonly encode: (value: In) => Payload;
  /**
   * A function that reads payloads of `writer` into this schema, or throws a `PayloadError`. For Protobuf, the texts are
   * serialized descriptors. Plain JSON has no writer.
   */
  readonly reader: (writer: SchemaSource | undefined) => (payload: Payload) => Out;
}

/** Source code that makes a `TypedSchema`, for `relevo schema types`. */
export interface GeneratedCode {
  /** Whole import statements. Equal ones are written once. */
  readonly imports: readonly string[];
  /** Exports the type NAME and the constant NAMESchema. All other names that it declares begin with `NAME_`. */
  readonly code: string;
}
