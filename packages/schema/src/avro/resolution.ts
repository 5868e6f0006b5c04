/**
 * Avro's schema resolution: matches the fields and union branches of a reader's schema to those of
 * a writer's. It judges compatibility as Avro's Java library does, which Confluent's registry uses.
 */
import { SCHEMA_NESTING_DEPTH_MAX } from '../limits.ts';
import { PayloadError } from '../schema.ts';
import type { SchemaFinding } from '../schema.ts';
import type { AvroType, AvroRecordField, AvroTypeKind } from './avro-type.ts';
import { formatItemList } from './encoder.ts';
import { AVRO_WORK_STEPS_MAX } from './walk.ts';

export const AVRO_COMPATIBILITY_FINDINGS_MAX = 20;

/** For each writer's type, the other types that a reader may promote it to. */
const PROMOTIONS: Partial<Record<AvroTypeKind, readonly AvroTypeKind[]>> = {
  int: ['long', 'float', 'double'],
  long: ['float', 'double'],
  float: ['double'],
  string: ['bytes'],
  bytes: ['string'],
};

/** Whether the non-union type `writer` can be read as `reader`. Their fields and items are not compared. */
const matches = (reader: AvroType, writer: AvroType): boolean =>
  reader.kind === writer.kind
    ? reader.size === writer.size &&
      (reader.shortName === writer.shortName || reader.aliases.includes(writer.name))
    : PROMOTIONS[writer.kind]?.includes(reader.kind) === true;

export function avroTypeMismatchMessage(reader: AvroType, writer: AvroType): string {
  if (reader.kind === 'union') return `the reader's union has no branch for ${writer.label}`;
  const text = `${writer.label} cannot be read as ${reader.label}`;
  if (reader.kind !== writer.kind || !reader.named) return text;
  if (reader.size !== writer.size)
    return `${text}: the sizes are ${writer.size} and ${reader.size}`;
  return `${text}; give the reader the alias "${writer.namespace}.${writer.shortName}"`;
}

export const MISSING_FIELD_DEFAULT_MESSAGE =
  "the writer's schema lacks this field, and the reader's has no default for it";

export class AvroTypePairMap<T> {
  readonly #byReader = new Map<AvroType, Map<AvroType, T>>();

  get(reader: AvroType, writer: AvroType): T | undefined {
    return this.#byReader.get(reader)?.get(writer);
  }

  set(reader: AvroType, writer: AvroType, value: T): T {
    const byWriter = this.#byReader.get(reader) ?? new Map<AvroType, T>();
    this.#byReader.set(reader, byWriter.set(writer, value));
    return value;
  }
}

interface RecordPlan {
  /** For each field of the writer, the fields of the reader that get its value. */
  readonly targets: readonly (readonly [
    source: AvroRecordField,
    targets: readonly AvroRecordField[],
  ])[];
  /** The fields that only the reader has. */
  readonly added: readonly AvroRecordField[];
}

/** Resolves reader types against writer types. Its methods throw a `PayloadError` once their work budget is spent. */
export class AvroSchemaResolver {
  #stepsLeft = AVRO_WORK_STEPS_MAX;
  readonly #verdicts = new AvroTypePairMap<readonly SchemaFinding[]>();
  readonly #candidates = new AvroTypePairMap<readonly AvroType[]>();
  readonly #branches = new AvroTypePairMap<AvroType | undefined>();
  readonly #plans = new AvroTypePairMap<RecordPlan>();

  spend(steps: number, depth = 0): void {
    if (depth > 3 * SCHEMA_NESTING_DEPTH_MAX) this.#stepsLeft = -1;
    if ((this.#stepsLeft -= steps) < 0)
      throw new PayloadError({
        path: '',
        message: 'the schemas are too large or too deep to compare',
      });
  }

  /** Lists why `reader` cannot read `writer`. Each finding's path begins with a dot or a bracket. */
  incompatibilities(reader: AvroType, writer: AvroType, depth = 0): readonly SchemaFinding[] {
    this.spend(15, depth);
    if (!writer.named) return this.#compare(reader, writer, depth + 1);
    const known = this.#verdicts.get(reader, writer);
    if (known) return known;
    this.spend(50);
    // Assume that the pair is compatible while comparing it, so that a recursive record terminates.
    if (reader.kind === 'record') this.#verdicts.set(reader, writer, []);
    return this.#verdicts.set(reader, writer, this.#compare(reader, writer, depth + 1));
  }

  /** Returns the type as which the non-union `writer` is read: `reader` itself, or a branch if it is a union. */
  target(reader: AvroType, writer: AvroType): AvroType | undefined {
    if (reader.kind !== 'union' && !reader.named)
      return matches(reader, writer) ? reader : undefined;
    const candidates = this.#candidatesFor(reader, writer);
    if (candidates.length < 2) return candidates[0];
    const fits = (each: AvroType) => this.incompatibilities(each, writer).length === 0;
    return (
      this.#branches.get(reader, writer) ??
      this.#branches.set(reader, writer, candidates.find(fits) ?? candidates[0])
    );
  }

  plan(reader: AvroType, writer: AvroType): RecordPlan {
    const known = this.#plans.get(reader, writer);
    if (known) return known;
    this.spend(20 * writer.fields.length);
    const targets = new Map<AvroRecordField, AvroRecordField[]>(
      writer.fields.map((field) => [field, []]),
    );
    const added: AvroRecordField[] = [];
    for (const field of reader.fields) {
      const [source] = this.#sources(field, writer);
      (source ? targets.get(source) : added)?.push(field);
    }
    return this.#plans.set(reader, writer, { targets: [...targets], added });
  }

  #sources({ name, aliases }: AvroRecordField, writer: AvroType): AvroRecordField[] {
    this.spend(15 + 10 * aliases.length);
    return [name, ...aliases]
      .map((each) => writer.field(each))
      .filter((each) => each !== undefined);
  }

  /** Lists the reader's branches that match the writer's type. A branch with the same name comes first. */
  #candidatesFor(reader: AvroType, writer: AvroType): readonly AvroType[] {
    const known = this.#candidates.get(reader, writer);
    if (known) return known;
    this.spend(30);
    const found: AvroType[] = [];
    for (const each of reader.kind === 'union' ? reader.branches : [reader]) {
      this.spend((1 + each.aliases.length) * (2 + (writer.name.length >> 7)));
      if (matches(each, writer)) found[each.name === writer.name ? 'unshift' : 'push'](each);
    }
    return this.#candidates.set(reader, writer, found);
  }

  #compare(reader: AvroType, writer: AvroType, depth: number): readonly SchemaFinding[] {
    const findings: SchemaFinding[] = [];
    const add = (path: string, message: string): void => {
      this.spend(5);
      if (findings.length < AVRO_COMPATIBILITY_FINDINGS_MAX) findings.push({ path, message });
    };
    const inside = (prefix: string, to: AvroType, from: AvroType): void => {
      for (const { path, message } of this.incompatibilities(to, from, depth))
        add(prefix + path, message);
    };
    if (writer.kind === 'union') {
      for (const branch of writer.branches) inside('', reader, branch);
    } else if (reader.kind === 'union') {
      const verdicts = this.#candidatesFor(reader, writer).map((each) =>
        this.incompatibilities(each, writer, depth),
      );
      const best = verdicts.find((each) => each.length === 0) ?? verdicts[0];
      if (best) return best;
      add('', avroTypeMismatchMessage(reader, writer));
    } else if (!this.target(reader, writer)) add('', avroTypeMismatchMessage(reader, writer));
    else if (reader.kind === 'array' || reader.kind === 'map')
      inside('[]', reader.items, writer.items);
    else if (reader.kind === 'enum' && typeof reader.json['default'] !== 'string') {
      const missing = this.missingSymbols(reader, writer);
      if (missing) add('', `the reader's ${reader.label} has no default, and lacks ${missing}`);
    } else {
      for (const field of reader.fields) {
        const [source, second] = this.#sources(field, writer);
        const path = `.${field.name}`;
        if (second) add(path, "its name and aliases match several of the writer's fields");
        else if (source) inside(path, field.type, source.type);
        else if (field.default === undefined) add(path, MISSING_FIELD_DEFAULT_MESSAGE);
      }
    }
    return findings;
  }

  missingSymbols(reader: AvroType, writer: AvroType): string {
    this.spend(4 * writer.symbols.length);
    return formatItemList(
      writer.symbols.filter((each) => !reader.indexes.has(each)),
      (each) => `"${each}"`,
    );
  }
}
