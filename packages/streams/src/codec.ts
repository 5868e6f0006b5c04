/**
 * Applies the user's serializers to values in state stores and repartition topics. Serialized
 * values are marked as such, so that values stored before the user added a serializer stay
 * readable.
 */
import { Buffer } from 'node:buffer';
import type { Topic } from '@relevo/client';
import { schemaTransformOriginOf, appliedSchemaTransformsOf } from '@relevo/client/internal';
import type { ValuesBeforeAndAfterTransform } from '@relevo/client/internal';
import type { StreamSourceOptions, StateSerializer } from './api.ts';
import { checkedSerializerOutput } from './output-format.ts';
import { SerializedValue, hasClassInstances, isThenable } from './values.ts';

export type StateStoreCodec =
  /** A serializer from `storedAs`, which is used for every value. */
  | { readonly kind: 'storedAs'; readonly serializer: StateSerializer<unknown> }
  /** Stores a value as the bytes of its input record, and reads it back with the input topic's deserializer. */
  | {
      readonly kind: 'source';
      readonly serializer: NonNullable<StreamSourceOptions<unknown>['value']>;
      readonly topic?: Topic;
    }
  | undefined;

/** Thrown if a state store's serializer is missing or unusable. It stops the application, whatever `onError` says. */
export class StateStoreCodecError extends TypeError {}

const sourceBytes = new WeakMap<object, Buffer>();

/** Remembers the record bytes of a value that contains class instances, so that stores can save those bytes. */
export function rememberClassInstanceBytes(value: unknown, bytes: Buffer): void {
  if (hasClassInstances(value)) sourceBytes.set(value, bytes);
}

/** Remembers the record bytes from which an object was deserialized, so that state stores can save those bytes. */
export function rememberSourceBytes(value: unknown, bytes: Buffer): void {
  if (typeof value === 'object' && value !== null) sourceBytes.set(value, bytes);
}

/** Lets state stores save a copy of a value as the record bytes of its original, if those are remembered. */
export function copySourceBytes(original: object, copy: object): void {
  const bytes = sourceBytes.get(original);
  if (bytes !== undefined) sourceBytes.set(copy, bytes);
}

export function applyStoreSerializer(codec: StateStoreCodec, value: unknown): unknown {
  if (codec === undefined || value === null || value === undefined) return value;
  if (codec.kind === 'source') {
    const bytes = sourceBytes.get(value);
    return bytes === undefined ? value : new SerializedValue(bytes.toString('base64'));
  }
  const data = checkedSerializerOutput(immediate(codec.serializer.serialize(value)));
  if (data === null) throw new TypeError('the serializer of storedAs returned null for a value');
  return new SerializedValue(Buffer.from(data).toString('base64'));
}

export function applyStoreDeserializer(codec: StateStoreCodec, stored: unknown): unknown {
  if (!(stored instanceof SerializedValue)) return stored;
  if (codec === undefined)
    throw new StateStoreCodecError(
      'a value was stored with a serializer; give that to storedAs again',
    );
  const bytes = Buffer.from(stored.base64, 'base64');
  const value = immediate(codec.serializer.deserialize(bytes));
  if (codec.kind === 'source') rememberClassInstanceBytes(value, bytes);
  return value;
}

type Carried = {
  readonly value: unknown;
  readonly read?: ValuesBeforeAndAfterTransform | undefined;
};

/** Returns the event's original JSON if the input topic's schema transformed it. Otherwise returns its value. */
export function jsonBeforeSchemaTransform({ value, read }: Carried): unknown {
  const reading = schemaTransformOriginOf(value) ?? read?.value;
  return reading?.isConverted && Object.is(reading.output, value) ? reading.input : (value ?? null);
}

/** Prepares an event's value for storing. If a schema turned the value 500 (cents) into 5, the 500 is stored. */
export function packEventValueForStore(codec: StateStoreCodec, event: Carried): unknown {
  const { value } = event;
  const isScalar = codec?.kind === 'source' && typeof value !== 'object' && event.read?.value;
  if (!isScalar || jsonBeforeSchemaTransform(event) === value)
    return applyStoreSerializer(codec, value);
  return new SerializedValue(
    Buffer.from(JSON.stringify(jsonBeforeSchemaTransform(event))).toString('base64'),
  );
}

/** For a value read back from storage, returns how it looked before and after its topic's schema transformed it. */
export function storedValueBeforeAndAfterTransform(
  codec: StateStoreCodec,
  stored: unknown,
  value: unknown,
): ValuesBeforeAndAfterTransform | undefined {
  if (typeof value === 'object')
    return schemaTransformOriginOf(value) && { value: schemaTransformOriginOf(value) };
  if (codec?.kind !== 'source' || !codec.topic || !(stored instanceof SerializedValue))
    return undefined;
  const record = { key: null, value: Buffer.from(stored.base64, 'base64'), headers: [] };
  return appliedSchemaTransformsOf(codec.topic, record, { key: null, value });
}

function immediate(result: unknown): unknown {
  if (!isThenable(result)) return result;
  // Ignore the promise's rejection, because the error below is reported instead.
  result.then(undefined, () => undefined);
  throw new StateStoreCodecError(
    'the serializer of a store or repartition topic returned a promise; give storedAs a synchronous one',
  );
}
