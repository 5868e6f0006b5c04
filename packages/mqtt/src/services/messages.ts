/**
 * Converts between MQTT messages and records. The record's key is the MQTT topic name, its value is
 * the payload, and its headers hold the other fields.
 */
import { Buffer, isUtf8 } from 'node:buffer';
import { packMqttStateRow, unpackMqttStateRow } from '@relevo/coordination/mqtt/table';
import type { PackedMqttMessage } from '@relevo/coordination/mqtt/table';
import type {
  StoredMqttMessage,
  MqttMessage,
  MqttMessageLocation,
} from '@relevo/node/peers/calls/mqtt';
import type { ConsumedRecord, RecordHeader } from '@relevo/node/peers/calls/records';
import type { RecordToProduce } from '@relevo/services/relay/records';

/** The header prefix for an MQTT user property whose own name is reserved for Relevo's headers. */
const ESCAPE = 'mqtt-user-';
const RESERVED = /^(mqtt|relevo)-/;
/** Characters for which a client may close the connection (MQTT standard, section 1.5.4). */
const DISALLOWED = /[\p{Cc}\p{Noncharacter_Code_Point}]/u;
const QOS_TEXTS = ['0', '1', '2'].map((text) => Buffer.from(text));
const FIELD_BYTES_MAX = 65_535;
const EXPIRY_SECONDS_MAX = 2 ** 32 - 1;
/** The estimated memory overhead of a message, and of each user property. */
const MESSAGE_BYTES = 400;
const PROPERTY_BYTES = 100;

export interface RecordWithMqttTopic extends RecordToProduce {
  readonly name: string;
  readonly key: Uint8Array;
  readonly headers: readonly RecordHeader[];
}

export function mqttMessageToRecord(
  message: MqttMessage,
  clientId: Uint8Array,
): RecordWithMqttTopic {
  const headers: RecordHeader[] = [
    { key: 'mqtt-qos', value: QOS_TEXTS[message.qos] },
    { key: 'mqtt-client-id', value: clientId },
  ];
  const add = (key: string, value: string | Uint8Array | undefined): void => {
    if (value !== undefined)
      headers.push({ key, value: typeof value === 'string' ? Buffer.from(value) : value });
  };
  if (message.retain) add('mqtt-retain', 'true');
  add('mqtt-utf8', message.isUtf8?.toString());
  add('mqtt-expiry', message.expirySeconds?.toString());
  add('mqtt-content-type', message.contentType);
  add('mqtt-response-topic', message.responseTopic);
  add('mqtt-correlation-data', message.correlationData);
  for (const [name, value] of message.userProperties ?? [])
    add(RESERVED.test(name) ? ESCAPE + name : name, value);
  return { name: message.name, key: Buffer.from(message.name), value: message.payload, headers };
}

/**
 * Converts a record to an MQTT message, without the headers that MQTT cannot carry. The payload is
 * copied, so that a queued message does not keep its whole record batch in memory.
 */
export function recordToMqttMessage(
  record: RecordToProduce,
  name: string,
  source: MqttMessageLocation,
): StoredMqttMessage {
  const clientId = textOf(header(record, 'mqtt-client-id'));
  const text = clientId === undefined ? plainTextOf : textOf;
  const payload = new Uint8Array(record.value ?? []);
  const userProperties: [string, string][] = [];
  let size = MESSAGE_BYTES + name.length + payload.length;
  for (const { key, value } of record.headers ?? []) {
    size += value?.length ?? 0;
    const isEscaped = key.startsWith(ESCAPE);
    if (key.startsWith('mqtt-') && !isEscaped) continue;
    const [property, told] = [
      text(Buffer.from(key.slice(isEscaped ? ESCAPE.length : 0))),
      text(value),
    ];
    if (property !== undefined && told !== undefined) userProperties.push([property, told]);
    size += PROPERTY_BYTES + key.length;
  }
  const qos = textOf(header(record, 'mqtt-qos'));
  const format = textOf(header(record, 'mqtt-utf8'));
  const expiry = textOf(header(record, 'mqtt-expiry')) ?? '';
  const responseTopic = text(header(record, 'mqtt-response-topic'));
  const correlation = header(record, 'mqtt-correlation-data');
  return {
    name,
    payload,
    qos: qos === '0' ? 0 : qos === '2' ? 2 : 1,
    retain: isRetained(record),
    isUtf8: format === undefined ? undefined : format === 'true',
    expirySeconds: /^\d+$/.test(expiry) ? Math.min(Number(expiry), EXPIRY_SECONDS_MAX) : undefined,
    contentType: text(header(record, 'mqtt-content-type')),
    responseTopic: /^[^+#]+$/.test(responseTopic ?? '') ? responseTopic : undefined,
    correlationData:
      correlation && correlation.length <= FIELD_BYTES_MAX
        ? new Uint8Array(correlation)
        : undefined,
    userProperties,
    clientId,
    size,
    topic: source.topic,
    partition: source.partition,
    offset: source.offset,
    timestampMs: source.timestampMs,
  };
}

export const isRetained = (record: RecordToProduce): boolean =>
  textOf(header(record, 'mqtt-retain')) === 'true';

export const mqttMessageExpiresMs = ({
  timestampMs,
  expirySeconds,
}: StoredMqttMessage): number | undefined =>
  expirySeconds === undefined ? undefined : timestampMs + 1000 * expirySeconds;

/** Returns the record's key as text, or undefined if MQTT cannot carry it. */
export const recordKeyText = (
  record: Pick<ConsumedRecord, 'key' | 'headers'>,
): string | undefined =>
  header(record, 'mqtt-client-id') === undefined ? plainTextOf(record.key) : textOf(record.key);

/**
 * Serializes a record and its MQTT topic name into the opaque bytes that a coordinator stores, for
 * instance as a retained message.
 */
export function packMqttRecord(name: string, { value, headers = [] }: RecordToProduce): Uint8Array {
  const packed: PackedMqttMessage = {
    name,
    headers: headers.flatMap((one) =>
      one.value ? [[one.key, bufferOf(one.value).toString('base64')] as const] : [],
    ),
    ...(value && { bytes: value }),
  };
  return packMqttStateRow(packed);
}

export function unpackMqttRecord(packed: Uint8Array): RecordToProduce & { readonly name: string } {
  // The cast is safe, because only `packMqttRecord` makes these bytes.
  const {
    name,
    headers,
    bytes = new Uint8Array(),
  } = unpackMqttStateRow(packed) as PackedMqttMessage;
  return {
    name,
    key: Buffer.from(name),
    value: bytes,
    headers: headers.map(([key, value]) => ({ key, value: Buffer.from(value, 'base64') })),
  };
}

const header = ({ headers }: RecordToProduce, name: string): Uint8Array | undefined =>
  headers?.find(({ key }) => key === name)?.value;

function textOf(bytes: Uint8Array | undefined): string | undefined {
  if (bytes === undefined || bytes.length > FIELD_BYTES_MAX || bytes.includes(0)) return undefined;
  return isUtf8(bytes) ? bufferOf(bytes).toString() : undefined;
}

/**
 * Decodes UTF-8, but returns undefined if the text has control characters or Unicode noncharacters.
 * Such bytes are probably binary data, such as an integer from a Kafka producer.
 */
function plainTextOf(bytes: Uint8Array | undefined): string | undefined {
  const text = textOf(bytes);
  return text === undefined || DISALLOWED.test(text) ? undefined : text;
}

const bufferOf = (bytes: Uint8Array): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
