/** A schema in a user's program. It gives the static types, what is registered, and the bytes. */
import type { Finding, Payload, SchemaSource, SchemaType } from './schema.ts';

/** A schema with all that must be registered before it. */
export interface SchemaDefinition {
  readonly text: string;
  readonly references: readonly {
    /** The name by which the schema's text refers to it: an Avro name, a Protobuf import, or a `$ref`. */
    readonly name: string;
    readonly subject: string;
    readonly definition: SchemaDefinition;
  }[];
}

/** What is known about a value that is to be written. */
export interface Forwarding {
  /**
   * Where the value comes from. `read`: it was parsed from `source`. `derived`: a handler made it
   * from such a value. `input`, `output`: the user has declared it to be the schema's input or
   * output.
   */
  readonly kind: 'read' | 'derived' | 'input' | 'output';
  /** The JSON of the record that was read, if a definition has changed it. */
  readonly source?: unknown;
  /** Whether a field that equals the one in `source` is known to be no copy of it. This may be slow. */
  readonly isConstant?: (path: readonly (string | number)[]) => boolean;
}

/** A field whose transform keeps its type, so that its value could be an input or an output. */
export interface Conversion {
  readonly path: string;
  readonly output: unknown;
}

export interface TypedSchema<In, Out = In> {
  readonly schemaType: SchemaType;
  readonly definition: SchemaDefinition;
  /** The full name of the record or message, or the `title`. */
  readonly recordName: string | undefined;
  /** Throws a `PayloadError` if the value does not fit. */
  readonly encode: (value: In) => Payload;
  /** Encodes a key for a topic without canonical keys, if those bytes can differ from `encode`'s. */
  readonly encodeAsSent?: (key: In) => Payload;
  /** Undoes the schema's transforms on the parts of a value that were read. Only schemas with transforms have it. */
  readonly inputOf?: (value: unknown, from: Forwarding) => unknown;
  /** Finds a conversion in a value that was encoded as `payload`, or that is yet to be encoded. */
  readonly conversionOf?: (value: unknown, payload?: Payload) => Conversion | undefined;
  /** Whether values of Avro or Protobuf can contain a map, whose order changes the bytes. */
  readonly hasMaps?: boolean;
  /**
   * A function that reads payloads of `writer` into this schema, or throws a `PayloadError`. For Protobuf, the texts are
   * serialized descriptors. Plain JSON has no writer, and `onDropped` hears of the first property that is dropped from it.
   */
  readonly reader: (
    writer: SchemaSource | undefined,
    onDropped?: (finding: Finding) => void,
  ) => (payload: Payload) => Out;
}

/** Source code that makes a `TypedSchema`, for `relevo schema types`. */
export interface GeneratedCode {
  /** Whole import statements. Equal ones are written once. */
  readonly imports: readonly string[];
  /** Exports the type NAME and the constant NAMESchema. All other names that it declares begin with `NAME_`. */
  readonly code: string;
}
