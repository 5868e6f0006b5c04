/** Decodes an Avro payload, and converts its values from the writer's schema to the reader's schema. */
import { ExactNumber, setOwnProperty } from '../exact-json.ts';
import { schemaGuidFromBytes } from '../framing.ts';
import { PayloadError } from '../schema.ts';
import type { AvroType, AvroRecordField, AvroValueForm } from './avro-type.ts';
import { AvroValueEncoder } from './encoder.ts';
import {
  decimalText,
  floorDivide,
  isAvroTemporalType,
  formatAvroTemporalAsIso,
} from './logical-types.ts';
import { MISSING_FIELD_DEFAULT_MESSAGE, avroTypeMismatchMessage } from './resolution.ts';
import type { AvroSchemaResolver } from './resolution.ts';
import { AvroPayloadScanner } from './scanner.ts';
import { AVRO_WORK_STEPS_MAX } from './walk.ts';

interface DecoderOptions {
  readonly form: AvroValueForm;
  readonly resolution: AvroSchemaResolver;
  readonly steps: number;
}

/** Caches defaults in encoded form. They are decoded for each record, so that records share no arrays or objects. */
const encodedDefaults = new WeakMap<AvroRecordField, Uint8Array>();

export class AvroValueDecoder extends AvroPayloadScanner {
  readonly #form: AvroValueForm;
  readonly #resolution: AvroSchemaResolver;

  constructor(writer: AvroType, bytes: Uint8Array, { form, resolution, steps }: DecoderOptions) {
    super(writer, bytes, steps);
    this.#form = form;
    this.#resolution = resolution;
  }

  decode(reader: AvroType): unknown {
    const value = this.#read(reader, this.root);
    this.end();
    return value;
  }

  #read(expected: AvroType, written: AvroType): unknown {
    const writer = written.kind === 'union' ? this.choice(written.branches, 'union') : written;
    const reader =
      expected === written
        ? writer
        : (this.#resolution.target(expected, writer) ??
          this.fail(avroTypeMismatchMessage(expected, writer)));
    const value = this.#value(reader, writer);
    this.#spendOnText(typeof value === 'string' ? value.length : 8);
    if (expected.kind !== 'union' || value === null) return value;
    const ambiguous =
      expected.wraps(this.#form) ||
      // NaN and Infinity become strings in JSON, which is ambiguous if the union also has a string.
      (reader.shape(this.#form) === 'number' &&
        typeof value === 'string' &&
        expected.branchesLike('string', 'json').length > 0);
    if (!ambiguous) return value;
    this.#spendOnText(200 + reader.name.length);
    return { [reader.name]: value };
  }

  /** Charges the work budget for output text. JSON text is copied once for each level of nesting. */
  #spendOnText(length: number): void {
    this.spend(this.#form === 'json' ? 12 + Math.ceil((length * (8 + this.depth)) / 32) : 12);
  }

  #value(reader: AvroType, writer: AvroType): unknown {
    switch (writer.kind) {
      case 'boolean':
        return this.boolean();
      case 'int':
        return this.#integer(this.int(), reader, writer);
      case 'long':
        return this.#integer(this.#exactLong(), reader, writer);
      case 'float':
        return this.#float(this.buffer.readFloatLE(this.take(4)), reader);
      case 'double':
        return this.#float(this.buffer.readDoubleLE(this.take(8)), reader);
      case 'string':
      case 'bytes':
      case 'fixed':
        return this.#binary(reader, writer);
      case 'enum': {
        const symbol = this.choice(writer.symbols, 'enum');
        const known = reader.indexes.has(symbol) ? symbol : reader.json['default'];
        return typeof known === 'string'
          ? known
          : this.fail(`the reader's ${reader.label} lacks the symbol`);
      }
      case 'array': {
        const items: unknown[] = [];
        this.blocks(writer, () => items.push(this.#read(reader.items, writer.items)));
        return items;
      }
      case 'map': {
        const map = {};
        this.blocks(writer, () => {
          const key = this.#string(this.long());
          this.#spendOnText(300 + key.length);
          setOwnProperty(map, key, this.#read(reader.items, writer.items));
        });
        return map;
      }
      case 'record':
        return this.#record(reader, writer);
      default:
        return null;
    }
  }

  #record(reader: AvroType, writer: AvroType): object {
    const { targets, added } = this.#resolution.plan(reader, writer);
    const record = {};
    this.count(targets.length);
    this.spend(15);
    for (const [source, fields] of targets) {
      this.enter(source.name);
      const start = this.at;
      if (fields.length === 0) this.skip(source.type);
      for (const { name, type } of fields) {
        // Through aliases, several reader fields can match one writer field. Rewind for each, and
        // count the reread bytes against the work limit.
        this.spend(this.at - start);
        this.at = start;
        this.#spendOnText(name.length);
        setOwnProperty(record, name, this.#read(type, source.type));
      }
      this.depth--;
    }
    for (const field of added) {
      this.enter(field.name);
      setOwnProperty(record, field.name, this.#default(field));
      this.depth--;
    }
    return record;
  }

  #default(field: AvroRecordField): unknown {
    if (field.default === undefined) this.fail(MISSING_FIELD_DEFAULT_MESSAGE);
    this.spend(30);
    try {
      let bytes = encodedDefaults.get(field);
      if (bytes === undefined) {
        const encoder = new AvroValueEncoder(AVRO_WORK_STEPS_MAX);
        bytes = encoder.payload(field.type, field.default, 'default');
        encodedDefaults.set(field, bytes);
        this.spend(AVRO_WORK_STEPS_MAX - encoder.stepsLeft);
      }
      const options = {
        form: this.#form,
        resolution: this.#resolution,
        steps: this.stepsLeft - bytes.length,
      };
      const decoder = new AvroValueDecoder(field.type, bytes, options);
      const value = decoder.decode(field.type);
      this.stepsLeft = decoder.stepsLeft;
      return value;
    } catch (error) {
      if (!(error instanceof PayloadError)) throw error;
      return this.fail(`the default cannot be used: ${error.message}`);
    }
  }

  #exactLong(): number | bigint {
    const start = this.at;
    const value = this.long();
    if (Number.isSafeInteger(value)) return value;
    this.spend(40);
    let zigzag = 0n;
    for (let at = this.at - 1; at >= start; at--)
      zigzag = (zigzag << 7n) | BigInt((this.bytes[at] ?? 0) & 0x7f);
    return (zigzag >> 1n) ^ -(zigzag & 1n);
  }

  #integer(value: number | bigint, reader: AvroType, writer: AvroType): unknown {
    if (reader.kind === 'float') return this.#float(Math.fround(Number(value)), reader);
    if (reader.kind === 'double') return Number(value);
    const [to, from] = [reader.logical, writer.logical];
    if (!isAvroTemporalType(to))
      return reader.shape(this.#form) === 'bigint' ? BigInt(value) : value;
    if (isAvroTemporalType(from) && from !== to) {
      if ((from.family === 'time') !== (to.family === 'time'))
        this.fail(avroTypeMismatchMessage(reader, writer));
      value = floorDivide(BigInt(value) * from.unitNs, to.unitNs);
    }
    this.spend(100);
    if (reader.shape(this.#form) !== 'Date') return formatAvroTemporalAsIso(BigInt(value), to);
    const date = new Date(Number(value));
    return Number.isNaN(date.getTime())
      ? this.fail('the timestamp is out of range for a Date')
      : date;
  }

  #float(value: number, reader: AvroType): unknown {
    if (this.#form === 'typed') return value;
    if (!Number.isFinite(value)) return String(value);
    if (Object.is(value, -0)) return new ExactNumber('-0.0');
    this.spend(10);
    // Use the fewest digits that give the same float: 0.1 rather than 0.10000000149011612.
    for (let digits = 6; reader.kind === 'float' && digits <= 9; digits++) {
      this.spend(25);
      const short = Number(value.toPrecision(digits));
      if (Math.fround(short) === value) return short;
    }
    return value;
  }

  #string(length: number): string {
    const text = this.buffer.toString('utf8', this.utf8(length), this.at);
    // A control character takes up to six characters in JSON (\u0001), so it counts as more work.
    if (this.#form === 'json' && /[^\t\n\r -\uffff]/.test(text)) this.#spendOnText(5 * length);
    return text;
  }

  #binary(reader: AvroType, writer: AvroType): unknown {
    const [to, from] = [reader.logical, writer.logical];
    // Fail if the logical types differ, or if only one side has one and the base types differ too.
    if (to && from ? to.family !== from.family : (to ?? from) && reader.kind !== writer.kind)
      this.fail(`${writer.label} cannot be read as ${reader.label}`);
    this.spend(10);
    if (reader.kind === 'string') return this.#string(this.lengthOf(writer));
    const start = this.take(this.lengthOf(writer));
    if (to?.family === 'decimal')
      return decimalText(this.unscaled(start), (from?.family === 'decimal' ? from : to).scale);
    if (!to && this.#form === 'json') return this.buffer.toString('base64', start, this.at);
    this.spend(50);
    const bytes = this.bytes.subarray(start, this.at);
    return to ? schemaGuidFromBytes(bytes) : new Uint8Array(bytes);
  }
}
