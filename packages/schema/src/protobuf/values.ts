/** Reads and writes a message's fields in Protobuf's binary format, for JSON conversion and for schema options. */
import { Buffer } from 'node:buffer';
import { BinaryReader, WireType } from '@bufbuild/protobuf/wire';
import type { BinaryWriter } from '@bufbuild/protobuf/wire';
import { SCHEMA_NESTING_DEPTH_MAX } from '../limits.ts';
import { PayloadError } from '../schema.ts';
import { isRepeatedProtoField } from './layout.ts';
import type { ProtoFieldLayout, ProtoMessageLayout } from './layout.ts';
import type { ProtoScalarValue } from './scalars.ts';

/** Counts `steps` units of work against an operation's limit, and throws if the limit is exceeded. */
export type SpendWorkBudget = (steps: number) => void;

export function createStepBudget(stepsMax: number, error: () => Error): SpendWorkBudget {
  let left = stepsMax;
  return (steps) => {
    if ((left -= steps) < 0) throw error();
  };
}

export function throwPayloadError(path: string, message: string, cause?: unknown): never {
  throw new PayloadError({ path, message }, cause === undefined ? undefined : { cause });
}

export const COPIED_BYTES_PER_WORK_STEP = 1024;
const NO_BYTES = new Uint8Array(0);

/** Reads the fields of a message that has passed `checkProtobufPayload`. A nested message's value is its bytes. */
export function readProtobufFields(
  layout: ProtoMessageLayout,
  bytes: Uint8Array,
  spend: SpendWorkBudget,
  onUnknown: (message: string) => never,
): Map<ProtoFieldLayout, ProtoScalarValue[]> {
  const found = new Map<ProtoFieldLayout, ProtoScalarValue[]>();
  const cases = new Map<object, ProtoFieldLayout>();
  const reader = new BinaryReader(bytes);
  while (reader.pos < reader.len) {
    const [number, wireType] = reader.tag();
    const field =
      layout.byNumber.get(number) ??
      onUnknown(`no import declares the extension ${number} of ${layout.name}`);
    const { oneof } = field.desc;
    if (oneof !== undefined) {
      const earlier = cases.get(oneof);
      if (earlier !== undefined && earlier !== field) found.delete(earlier);
      cases.set(oneof, field);
    }
    const values = found.getOrInsert(field, []);
    spend(1);
    if (wireType === WireType.StartGroup) {
      const start = reader.pos;
      let end = start;
      for (let tag = reader.tag(); tag[1] !== WireType.EndGroup; tag = reader.tag()) {
        reader.skip(tag[1], tag[0], SCHEMA_NESTING_DEPTH_MAX);
        end = reader.pos;
      }
      // Count the search for this proto2 group's end tag against the work limit.
      spend((end - start) / 16);
      values.push(bytes.subarray(start, end));
    } else if (wireType === field.wireType) values.push(reader[field.scalar]());
    else {
      for (const end = reader.uint32() + reader.pos; reader.pos < end; spend(1))
        values.push(reader[field.scalar]());
    }
  }
  for (const [field, values] of found) {
    if (values.length === 1 || isRepeatedProtoField(field)) continue;
    // If a non-repeated field occurs twice, Protobuf keeps the last scalar, but merges messages.
    const merged = field.message && Buffer.concat(values.map(protoScalarAsBytes));
    spend((merged?.length ?? 0) / COPIED_BYTES_PER_WORK_STEP);
    found.set(field, merged ? [merged] : values.slice(-1));
  }
  return found;
}

export const protoScalarAsBytes = (value: ProtoScalarValue | undefined): Uint8Array =>
  typeof value === 'object' ? value : NO_BYTES;

/** These bytes decode to the zero value of every scalar type. */
const ZEROS = new Uint8Array(8);
export const protoFieldZeroValue = (field: ProtoFieldLayout): ProtoScalarValue =>
  new BinaryReader(ZEROS)[field.scalar]();

export const isProtoZeroValue = (value: ProtoScalarValue): boolean =>
  typeof value === 'object'
    ? value.length === 0
    : typeof value === 'number'
      ? Object.is(value, 0)
      : !value;

/** Writes a scalar without its tag. The value must have the field's type. */
export function writeProtoScalar(
  writer: BinaryWriter,
  field: ProtoFieldLayout,
  value: ProtoScalarValue,
): void {
  writer[field.scalar](value as never);
}

export function writeNestedProtoMessage(
  writer: BinaryWriter,
  field: ProtoFieldLayout,
  writeFields: () => void,
): void {
  const isGroup = field.wireType === WireType.StartGroup;
  writer.tag(field.number, field.wireType);
  if (!isGroup) writer.fork();
  writeFields();
  if (isGroup) writer.tag(field.number, WireType.EndGroup);
  else writer.join();
}
