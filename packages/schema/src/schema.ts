/** The `Schema` interface and its related types, which Avro, Protobuf and JSON Schema each implement. */

/** The schema formats, named as in Confluent's API. */
export const SCHEMA_TYPES = ['AVRO', 'PROTOBUF', 'JSON'] as const;
export type SchemaType = (typeof SCHEMA_TYPES)[number];

/** All that is needed to parse a schema. Nothing is ever loaded from elsewhere. */
export interface SchemaSource {
  readonly text: string;
  /** The schemas that this one refers to, directly or not. Each comes after those that it needs. */
  readonly imports: readonly { readonly name: string; readonly text: string }[];
  /** Why Relevo's parser rejects this schema, if it was imported from another registry despite that. */
  readonly unchecked?: string;
}

export interface SchemaParseOptions {
  /** Whether to also reject mistakes that other registries tolerate, such as invalid Avro names and defaults. */
  readonly strict?: boolean;
}

/** A key or value without its schema id; see `framing.ts`. */
export interface PayloadWithoutSchemaId {
  readonly bytes: Uint8Array;
  /** Protobuf's message indexes, such as `[0]` for the first message of the file. The other formats have none. */
  readonly message: readonly number[];
  /** All bytes after the schema id, in case the producer was KafkaJS, which writes no Protobuf message indexes. */
  readonly unindexed?: Uint8Array;
}

/** Something that is wrong with a value, or with a change of a schema. */
export interface SchemaFinding {
  /** The field, such as `items[2].price`. Empty: the whole value. */
  readonly path: string;
  /** What is wrong. It never quotes the value, because it reaches logs and people who may not read the topic. */
  readonly message: string;
}

export const schemaFindingText = ({ path, message }: SchemaFinding): string =>
  path === '' ? message : `${path}: ${message}`;

export interface SchemaReaderOptions {
  /** The reader is a typed topic's, which drops the properties that a closed JSON object lacks. */
  readonly isTyped?: boolean;
}

/** Where a writer's schema stands among the versions of its subject. By default, it comes just before the reader's. */
export interface SchemaHistory {
  /** The versions before the reader's, oldest first. They show which fields were once missing. */
  readonly versions?: readonly Schema[];
  readonly isWriterNewer?: boolean;
}

/** A parsed Avro, Protobuf or JSON schema. A `writer` schema passed to its methods must have the same format. */
export interface Schema {
  readonly type: SchemaType;
  /** Set if the schema was imported although Relevo's parser refuses it. Use `schemaForCompatibilityCheck` for compatibility checks. */
  readonly unchecked?: { readonly reason: string; readonly comparable: Schema | undefined };
  /** The text that the registry stores. It does not depend on formatting, and parses to the same text again. */
  readonly canonical: string;
  /** Like `canonical`, but with everything sorted whose order has no meaning. */
  normalized(): string;
  /** Returns the FileDescriptorProto in base64. Only Protobuf has this method. */
  serialized?(): string;
  /** Returns the canonical text with the referenced types inlined. Only Avro has this method. */
  resolved?(normalize?: boolean): string;
  /** The full name of the Avro record or Protobuf message, or JSON Schema's `title`, for subject name strategies. */
  recordName(message: readonly number[]): string | undefined;
  /** Lists the reasons why this schema cannot read all data written with `writer`. Empty if it can. */
  incompatibilities(writer: Schema, options?: SchemaReaderOptions): SchemaFinding[];
  /** Lists the fields where this schema would silently misread data written with `writer`, as by rounding it. */
  warnings(writer: Schema, history?: SchemaHistory): SchemaFinding[];
  /** The first reason why the payload is invalid. Never throws. */
  check(payload: PayloadWithoutSchemaId): SchemaFinding | undefined;
  /** The first reason why this schema cannot read one payload of `writer`. Never throws. */
  checkRead(payload: PayloadWithoutSchemaId, writer: Schema): SchemaFinding | undefined;
  /**
   * Decodes a payload to JSON text without rounding numbers, or throws a `PayloadError`. With
   * `asRow`, Protobuf fields keep their .proto names, and unset ones appear as their default or
   * null.
   */
  toJson(payload: PayloadWithoutSchemaId, options?: { readonly asRow?: boolean }): string;
  /** The reverse of `toJson`. `message` names a Protobuf message; default: the first. Throws a `PayloadError`. */
  fromJson(json: string, message?: string): PayloadWithoutSchemaId;
  /** Rewrites a valid key in the canonical form of `key-form.ts`. Only JSON Schema has this method. */
  canonicalKey?(payload: PayloadWithoutSchemaId): PayloadWithoutSchemaId;
}

/** Returns the schema to use in a compatibility check, or an error text if Relevo cannot parse the schema. */
export function schemaForCompatibilityCheck(schema: Schema): Schema | string {
  const { unchecked } = schema;
  if (unchecked === undefined) return schema;
  return unchecked.comparable ?? `is unchecked (${unchecked.reason})`;
}

/** A schema is invalid, or above a limit. The message has the position and the cause. */
export class SchemaError extends Error {
  override readonly name = 'SchemaError';
}

/** A key or value does not fit its schema. */
export class PayloadError extends Error {
  override readonly name = 'PayloadError';
  readonly finding: SchemaFinding;

  constructor(finding: SchemaFinding, options?: ErrorOptions) {
    super(schemaFindingText(finding), options);
    this.finding = finding;
  }
}
