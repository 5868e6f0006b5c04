/** The types of a parsed Avro schema. They form a graph, because a record can contain itself. */
import type { Json, JsonObject } from '../exact-json.ts';
import type { AvroLogicalType } from './logical-types.ts';

export const AVRO_PRIMITIVES = [
  'null',
  'boolean',
  'int',
  'long',
  'float',
  'double',
  'bytes',
  'string',
] as const;
export type AvroTypeKind =
  | (typeof AVRO_PRIMITIVES)[number]
  | 'record'
  | 'enum'
  | 'fixed'
  | 'array'
  | 'map'
  | 'union';

/** How values are represented: in a user's program, or as JSON. */
export type AvroValueForm = 'typed' | 'json';

export interface AvroRecordField {
  readonly name: string;
  readonly type: AvroType;
  readonly aliases: readonly string[];
  readonly default: Json | undefined;
  readonly json: JsonObject;
}

const NONE: readonly never[] = [];
const NO_INDEXES: ReadonlyMap<string, number> = new Map();

/** A parsed Avro type. One class serves all kinds, so that payload validation stays monomorphic in V8. */
export class AvroType {
  readonly kind: AvroTypeKind;
  /** The full name of a named type, or else the kind. It is unique in a union. */
  readonly name: string;
  readonly shortName: string;
  /** The type's attributes, exactly as they appear in the schema's JSON. */
  readonly json: JsonObject;
  /** The aliases are full names. */
  aliases: readonly string[] = NONE;
  fields: readonly AvroRecordField[] = NONE;
  symbols: readonly string[] = NONE;
  branches: readonly AvroType[] = NONE;
  /** The position of each field, symbol or branch, by its name. */
  indexes: ReadonlyMap<string, number> = NO_INDEXES;
  /** The type of an array's items, or of a map's values. */
  items: AvroType = this;
  size = 0;
  logical: AvroLogicalType | undefined = undefined;
  #byShape: Partial<Record<AvroValueForm, Map<string, AvroType[]>>> | undefined;

  constructor(kind: AvroTypeKind, json: JsonObject = {}, name: string = kind) {
    this.kind = kind;
    this.json = json;
    this.name = name;
    this.shortName = name.slice(name.lastIndexOf('.') + 1);
  }

  get named(): boolean {
    return this.kind === 'record' || this.kind === 'enum' || this.kind === 'fixed';
  }

  get namespace(): string {
    return this.name.slice(0, -this.shortName.length - 1);
  }

  get label(): string {
    return this.logical?.name ?? (this.named ? `${this.kind} ${this.name}` : this.kind);
  }

  field(name: string): AvroRecordField | undefined {
    return this.fields[this.indexes.get(name) ?? this.fields.length];
  }

  branch(name: string): AvroType | undefined {
    return this.branches[this.indexes.get(name) ?? this.branches.length];
  }

  /** Names the JavaScript type of a decoded value. A `long` gives "bigint", or "number" if `form` is 'json'. */
  shape(form: AvroValueForm): string {
    const typed = form === 'typed';
    if (this.logical) return typed && this.logical.name === 'timestamp-millis' ? 'Date' : 'string';
    switch (this.kind) {
      case 'int':
      case 'float':
      case 'double':
        return 'number';
      case 'long':
        return typed ? 'bigint' : 'number';
      case 'bytes':
      case 'fixed':
        return typed ? 'Uint8Array' : 'string';
      case 'enum':
        return 'string';
      case 'record':
      case 'map':
        return 'object';
      default:
        return this.kind;
    }
  }

  /** Whether this union's values must name their branch, as in `{ "int": 1 }`, because two branches look alike. */
  wraps(form: AvroValueForm): boolean {
    const groups = this.#groups(form);
    if (groups.size < this.branches.length) return true;
    // JSON has no NaN, so we write "NaN". If the union also has a string branch, we must write `{
    // "double": "NaN" }` instead. That could be mistaken for a record or map branch, so in a union
    // with all three kinds of branch, every non-null value must name its branch.
    return (
      form === 'json' &&
      groups.has('object') &&
      groups.has('string') &&
      (this.indexes.has('float') || this.indexes.has('double'))
    );
  }

  /** Returns the union's branches whose values have this JavaScript type, such as `string` or `Date`. */
  branchesLike(shape: string, form: AvroValueForm): readonly AvroType[] {
    return this.#groups(form).get(shape) ?? NONE;
  }

  #groups(form: AvroValueForm): ReadonlyMap<string, readonly AvroType[]> {
    let groups = (this.#byShape ??= {})[form];
    if (groups === undefined) {
      groups = this.#byShape[form] = new Map();
      for (const branch of this.branches) {
        groups.getOrInsert(branch.shape(form), []).push(branch);
      }
    }
    return groups;
  }
}
