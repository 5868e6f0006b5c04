/** Writes values in Avro's binary encoding (see `scanner.ts`), and refuses those that do not fit. */
import { Buffer } from 'node:buffer';
import { ByteWriter } from '@relevo/base/bytes';
import { ExactNumber } from '../exact-json.ts';
import { PayloadError } from '../schema.ts';
import type { AvroType, AvroRecordField, AvroValueForm } from './avro-type.ts';
import {
  AVRO_DECIMAL_BYTES_MAX,
  encodeTwosComplement,
  isAvroTemporalType,
  parseIsoToAvroTemporal,
  formatAvroTemporalAsIso,
  toUnscaledDecimal,
} from './logical-types.ts';
import { TOO_MANY_AVRO_VALUES_MESSAGE, avroPayloadValuesMax } from './scanner.ts';
import { AvroTraversal } from './walk.ts';

/**
 * The representation of the value to encode. The last three use the JSON notation of a field's
 * `default` in an Avro schema. With `lax-default`, any string is a valid enum, bytes or fixed, as
 * in Java. With `written-default`, a decimal must also fit its precision.
 */
type InputForm = AvroValueForm | 'default' | 'lax-default' | 'written-default';

const isDefault = (form: InputForm) =>
  form === 'default' || form === 'lax-default' || form === 'written-default';
const NOT_FINITE: readonly unknown[] = ['NaN', 'Infinity', '-Infinity'];
const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i;
const FLOAT = Buffer.alloc(4);
const DOUBLE = Buffer.alloc(8);

export class AvroValueEncoder extends AvroTraversal {
  readonly #out = new ByteWriter(2048);
  #values = 0;

  payload(type: AvroType, value: unknown, form: InputForm): Uint8Array {
    this.depth = this.#values = 0;
    if (type.kind === 'bytes') return this.#bytesOf(type, value, form);
    this.#out.reset();
    this.#write(type, value, form);
    if (this.#values > avroPayloadValuesMax(this.#out.length))
      this.fail(TOO_MANY_AVRO_VALUES_MESSAGE);
    return this.#out.finish();
  }

  #write(type: AvroType, value: unknown, form: InputForm): unknown {
    const out = this.#out;
    this.spend(typeof value === 'string' ? 12 + (value.length >> 2) : 6);
    switch (type.kind) {
      case 'null':
        return value === null || this.#expected('null', value);
      case 'boolean':
        return typeof value === 'boolean'
          ? out.int8(Number(value))
          : this.#expected('a boolean', value);
      case 'int':
      case 'long':
        return this.#integer(type, value, form);
      case 'float':
      case 'double':
        return this.#float(type, value, form);
      case 'string':
        return typeof value === 'string' ? this.#string(value) : this.#expected('a string', value);
      case 'bytes':
      case 'fixed': {
        const bytes = this.#bytesOf(type, value, form);
        if (type.kind === 'bytes') out.varint(bytes.length);
        else if (bytes.length !== type.size && form !== 'lax-default')
          this.fail(`expected ${type.size} bytes, found ${bytes.length}`);
        return out.raw(bytes);
      }
      case 'enum': {
        if (typeof value !== 'string') this.#expected(`a symbol of ${type.label}`, value);
        const index = form === 'lax-default' ? 0 : type.indexes.get(value);
        return out.varint(
          index ?? this.fail(`expected one of ${formatItemList(type.symbols, String)}`),
        );
      }
      case 'array':
        if (!Array.isArray(value)) this.#expected('an array', value);
        return this.#block(value, (item) => this.#write(type.items, item, form));
      case 'map':
        if (!isObject(value)) this.#expected('an object', value);
        return this.#block(this.#keysOf(value), (key) => {
          this.spend(20 + (key.length >> 2));
          this.#string(key);
          this.#write(type.items, value[key], form);
        });
      case 'record':
        return this.#record(type, value, form);
      case 'union':
        return this.#union(type, value, form);
    }
  }

  #block<T>(items: readonly T[], write: (item: T) => void): void {
    if (items.length > 0) this.#out.varint(items.length);
    this.#values += items.length;
    let index = 0;
    for (const item of items) {
      this.enter(index++);
      write(item);
      this.depth--;
    }
    this.#out.varint(0);
  }

  #keysOf(value: object): string[] {
    const keys = Object.keys(value);
    // Large objects use up more of the work limit, because V8 is slow to list their keys.
    this.spend(keys.length * (keys.length > 100 ? 20 : 2));
    return keys;
  }

  #record(type: AvroType, value: unknown, form: InputForm): void {
    if (!isObject(value)) this.#expected('an object', value);
    for (const name of isDefault(form) ? [] : this.#keysOf(value)) {
      if (type.indexes.has(name) || value[name] === undefined) continue;
      this.enter(name.slice(0, 100));
      this.fail(`${type.label} has no such field`);
    }
    this.#values += type.fields.length;
    for (const field of type.fields) {
      this.enter(field.name);
      const given = propertyOf(value, field);
      if (given !== undefined) this.#write(field.type, given, form);
      else if (field.default === undefined) this.fail('the field is missing, and has no default');
      else this.#write(field.type, field.default, isDefault(form) ? form : 'written-default');
      this.depth--;
    }
  }

  /** Writes the value as the first branch of the union that accepts it. */
  #union(type: AvroType, value: unknown, form: InputForm): void {
    const [depth, length, values] = [this.depth, this.#out.length, this.#values];
    const readings = this.#candidateBranches(type, value, form);
    let failure: PayloadError | undefined;
    for (const [branch, inner] of readings) {
      this.#out.varint(type.indexes.get(branch.name) ?? 0);
      if (readings.length === 1) return void this.#write(branch, inner, form);
      try {
        return void this.#write(branch, inner, form);
      } catch (error) {
        if (!(error instanceof PayloadError)) throw error;
        failure = error;
        this.spend(800 + 10 * this.depth);
        [this.depth, this.#values] = [depth, values];
        this.#out.reset(length);
      }
    }
    if (failure !== undefined && isObject(value)) throw failure;
    this.#expected(`one of ${formatItemList(type.branches, (branch) => branch.label)}`, value);
  }

  #candidateBranches(union: AvroType, value: unknown, form: InputForm): [AvroType, unknown][] {
    const shape = shapeOf(value);
    let branches =
      isDefault(form) && value !== null
        ? []
        : union.branchesLike(shape, form === 'typed' ? form : 'json');
    if (isObject(value) && !isDefault(form)) {
      const [name = '', other] = this.#keysOf(value);
      const named = other === undefined ? union.branch(name) : undefined;
      // `{ "int": 1 }` can select the union's branch `int`, or be a map or record with that key. If
      // this union's values are normally written without a branch name, try the map or record
      // first.
      const [bare] = union.wraps(form) ? [] : branches;
      if (named && bare && (bare.kind === 'map' || bare.indexes.has(name)))
        return [
          [bare, value],
          [named, value[name]],
        ];
      if (named) return [[named, value[name]]];
    }
    if (branches.length > 1 && shape !== 'number') {
      const names = formatItemList(branches, (branch) => branch.name);
      this.fail(`the union is ambiguous; write {"NAME": value}, where NAME is one of ${names}`);
    }
    if (branches.length > 1)
      branches = ['int', 'long', 'double', 'float'].flatMap((name) =>
        branches.filter((each) => each.name === name),
      );
    // Without an exact match, try all branches: a long also accepts a string, for example.
    if (branches.length === 0) branches = union.branches.filter((each) => each.kind !== 'null');
    this.spend(4 * branches.length);
    return branches.map((branch) => [branch, value]);
  }

  #integer({ kind, logical }: AvroType, value: unknown, form: InputForm): void {
    if (logical?.name === 'timestamp-millis' && isDate(value))
      value = Number.isNaN(value.getTime()) ? this.fail('the Date is invalid') : value.getTime();
    const small = typeof value === 'number' || typeof value === 'bigint' ? Number(value) : NaN;
    if (Number.isInteger(small) && Math.abs(small) < (kind === 'int' ? 2 ** 31 : 2 ** 52))
      return void this.#out.varlong(small);
    this.spend(80);
    let integer: bigint | undefined;
    if (isAvroTemporalType(logical) && typeof value === 'string' && !isDefault(form)) {
      integer =
        parseIsoToAvroTemporal(value, logical) ??
        this.fail(`expected a ${logical.name} like ${formatAvroTemporalAsIso(0n, logical)}`);
    } else if (typeof value === 'bigint') integer = value;
    else if (typeof value !== 'string' || (kind === 'long' && form === 'json'))
      integer = toUnscaledDecimal(value, 19, 0);
    const bits = kind === 'int' ? 32 : 64;
    if (integer === undefined || BigInt.asIntN(bits, integer) !== integer)
      this.#expected(
        logical ? `a ${logical.name} within ${bits} bits` : `an exact integer of ${bits} bits`,
        value,
      );
    let rest = (integer << 1n) ^ (integer >> 63n);
    for (; rest > 0x7fn; rest >>= 7n) this.#out.int8(Number(rest & 0x7fn) | 0x80);
    this.#out.int8(Number(rest));
  }

  #float({ kind }: AvroType, value: unknown, form: InputForm): void {
    const text = value instanceof ExactNumber ? value.text : value;
    const special =
      NOT_FINITE.includes(value) || (typeof value === 'number' && !Number.isFinite(value));
    if (shapeOf(value) !== 'number' && (!special || form === 'typed'))
      this.#expected('a number', value);
    if (typeof text === 'string') this.spend(text.length);
    const number = kind === 'float' ? Math.fround(Number(text)) : Number(text);
    if (!special && !Number.isFinite(number) && !isDefault(form))
      this.fail(`the number is too large for a ${kind}`);
    if (kind === 'float') FLOAT.writeFloatLE(number);
    else DOUBLE.writeDoubleLE(number);
    this.#out.raw(kind === 'float' ? FLOAT : DOUBLE);
  }

  #string(text: string): void {
    if (/\p{Surrogate}/u.test(text)) this.fail('a string has half of a surrogate pair');
    this.#out.varint(Buffer.byteLength(text)).utf8(text);
  }

  #bytesOf({ kind, logical, size }: AvroType, value: unknown, form: InputForm): Uint8Array {
    this.spend(30);
    if (isDefault(form)) {
      if (typeof value !== 'string') this.#expected('a string', value);
      const bytes = Buffer.from(value, 'latin1');
      if (form !== 'written-default' || logical?.family !== 'decimal') return bytes;
      this.spend(30 + 3 * bytes.length);
      if (bytes.length > AVRO_DECIMAL_BYTES_MAX || digitsOf(bytes) > logical.precision)
        this.fail(`the field is missing, and its default does not fit ${logical.name}`);
      return bytes;
    }
    if (logical?.family === 'decimal') {
      if (size > AVRO_DECIMAL_BYTES_MAX)
        this.fail(`a decimal has more than ${AVRO_DECIMAL_BYTES_MAX} bytes`);
      this.spend(80 + 2 * logical.precision + size);
      const unscaled = toUnscaledDecimal(value, logical.precision, logical.scale);
      if (unscaled === undefined) this.fail(`expected a number that fits ${logical.name} exactly`);
      return encodeTwosComplement(unscaled, kind === 'fixed' ? size : undefined);
    }
    if (logical) {
      if (typeof value !== 'string' || !UUID.test(value)) this.fail('expected a UUID');
      return Buffer.from(value.replaceAll('-', ''), 'hex');
    }
    if (form === 'typed') return isBytes(value) ? value : this.#expected('a Uint8Array', value);
    if (typeof value !== 'string') this.#expected('base64', value);
    const bytes = Buffer.from(value, 'base64');
    return bytes.toString('base64') === value ? bytes : this.fail('expected base64, with padding');
  }

  #expected(what: string, value: unknown): never {
    this.fail(`expected ${what}, found a value of type ${shapeOf(value)}`);
  }
}

/** Names a value's JavaScript type, as `AvroType.shape` does. It also works across realms, as in Jest. */
function shapeOf(value: unknown): string {
  if (value === null) return 'null';
  if (typeof value !== 'object') return typeof value;
  if (Array.isArray(value)) return 'array';
  if (value instanceof ExactNumber) return 'number';
  const tag = Object.prototype.toString.call(value);
  return tag === '[object Object]' ? 'object' : tag.slice(8, -1);
}

const isObject = (value: unknown): value is Record<string, unknown> => shapeOf(value) === 'object';
const isDate = (value: unknown): value is Date => shapeOf(value) === 'Date';
const isBytes = (value: unknown): value is Uint8Array => shapeOf(value) === 'Uint8Array';

/** Reads a field's value, including from a class's getter, but never from `Object.prototype`. */
const propertyOf = (value: Record<string, unknown>, { name }: AvroRecordField): unknown =>
  Object.hasOwn(value, name) || !(name in Object.prototype) ? value[name] : undefined;

export const formatItemList = <T>(items: readonly T[], text: (item: T) => string): string =>
  items.slice(0, 10).map(text).join(', ') + (items.length > 10 ? ', …' : '');

/** The number of decimal digits of a big-endian integer in two's complement. */
const digitsOf = (bytes: Buffer): number =>
  String(BigInt.asIntN(bytes.length * 8, BigInt(`0x0${bytes.toString('hex')}`))).replace('-', '')
    .length;
