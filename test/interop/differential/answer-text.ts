/**
 * A response as one line of text, without what must differ between two brokers: names of the run, ids, addresses,
 * messages, times, and the order of most lists.
 */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { ZERO_UUID } from '@relevo/base/ids';
import { HEADER, HEADER_BYTES, crcOf } from './batch.ts';
import { shapeOf } from './messages.ts';
import type { Field, Message } from './messages.ts';
import type { Scene } from './scene.ts';

const HOUR_MS = 3_600_000;
const ERROR_NAMES = new Map<unknown, string>(
  Object.entries(ERROR_CODE_TABLE).map(([name, { number }]) => [number, name]),
);
const LEFT_OUT = /^(throttleTimeMs|documentation|zkMigrationReady|\w*[eE]rrorMessage)$/;
/** Only whether there is a value is compared: text that is not empty, or a number above 0. */
const ANY_VALUE =
  /^(host|port|clusterId|logDir|totalBytes|usableBytes|sessionId|(member|group|assignment|finalizedFeatures)Epoch)$/;
/** Clients compare these lists item by item. */
const ORDERED = /^entity$/;

export interface View {
  /** Further fields that are left out. */
  readonly without?: readonly string[];
  /** Which items of lists are shown. Default: all. */
  readonly shows?: (item: Message, scene: Scene) => boolean;
  /** Whether equal items of a list are shown once, after their number. Default: false. */
  readonly isCounted?: boolean;
}

export function answerText(
  scene: Scene,
  { api, version, ...view }: View & { readonly api: string; readonly version?: number },
  response: Message | undefined,
): string {
  const struct = (fields: readonly Field[], message: Message): string =>
    fields
      .filter(({ name }) => !LEFT_OUT.test(name) && view.without?.includes(name) !== true)
      .map((field) => named(field, message[field.name]))
      .filter((text) => text !== '')
      .join(' ');
  const named = (field: Field, value: unknown): string => {
    if (value === undefined) return '';
    if (/[eE]rrorCode$/.test(field.name)) {
      const kind = field.name.startsWith('ack') ? 'acknowledge=' : '';
      return value === 0 ? '' : kind + (ERROR_NAMES.get(value) ?? `ERROR_${Number(value)}`);
    }
    if (!Array.isArray(value)) return `${field.name}=${item(field, value)}`;
    const shown = (value as Message[]).filter(
      (each) => field.fields === undefined || (view.shows?.(each, scene) ?? true),
    );
    const all = shown.map((each) => item(field, each));
    const texts = view.isCounted === true ? counted(all) : all;
    return `${field.name}=[${(ORDERED.test(field.name) ? texts : texts.toSorted()).join(' ')}]`;
  };
  const item = (field: Field, value: unknown): string => {
    if (value === null) return 'null';
    if (field.fields !== undefined) return `{${struct(field.fields, value as Message)}}`;
    return plain(scene, field, value);
  };
  if (response === undefined) return 'closes the connection';
  return struct(shapeOf(api, 'Response', version).fields, response) || 'ok';
}

function counted(texts: readonly string[]): string[] {
  const counts = new Map<string, number>();
  for (const text of texts) counts.set(text, (counts.get(text) ?? 0) + 1);
  return [...counts].map(([text, count]) => `${count}×${text}`);
}

function plain(scene: Scene, { name, type }: Field, value: unknown): string {
  if (value instanceof Uint8Array) {
    const bytes = Buffer.from(value);
    if (type === 'records') return `[${batchesText(scene, bytes).join(' ')}]`;
    return bytes.includes(scene.topic) ? 'bytes($topic)' : `bytes(${bytes.toString('hex')})`;
  }
  if (typeof value === 'number') {
    if (ANY_VALUE.test(name) && value > 0) return '*';
    return name === 'producerId' ? producerText(scene, value) : numberText(value);
  }
  if (typeof value !== 'string') return String(value === true);
  if (type === 'uuid') return value === ZERO_UUID ? '0' : value === scene.topicId ? '$id' : '*';
  if (value === '') return '""';
  if (value === scene.topic) return '$topic';
  if (value === scene.memberId) return '$member';
  const isMadeUp =
    /^(memberId|leader)$/.test(name) &&
    (!value.startsWith(scene.name) ||
      /-[\w-]{22,}$/.test(value.replace(/x{20,}$/, '').slice(scene.name.length)));
  if (ANY_VALUE.test(name) || isMadeUp) return '*';
  const text = value.replaceAll(scene.name, '$').replace(/x{20,}/, (all) => `x*${all.length}`);
  return /^[\w$.*-]+$/.test(text) ? text : JSON.stringify(text);
}

const producerText = (scene: Scene, id: number): string =>
  id < 0 ? String(id) : id === scene.producerId ? '$producer' : '*';

function numberText(value: number | bigint): string {
  const hours = Math.round((Number(value) - Date.now()) / HOUR_MS);
  if (Math.abs(hours) < 100) return hours === 0 ? 'now' : `now${hours > 0 ? '+' : ''}${hours}h`;
  return value === Number.MAX_SAFE_INTEGER ? 'max' : String(value);
}

function batchesText(scene: Scene, all: Buffer): string[] {
  const texts: string[] = [];
  for (let rest = all; rest.length >= HEADER_BYTES;) {
    const size = 12 + rest.readInt32BE(8);
    // Kafka may end with a part of a batch, which clients drop.
    if (size > rest.length) break;
    const bytes = rest.subarray(0, size);
    rest = rest.subarray(size);
    const read = (name: keyof typeof HEADER): bigint => {
      const [at, length] = HEADER[name];
      return length === 8 ? bytes.readBigInt64BE(at) : BigInt(bytes.readIntBE(at, length));
    };
    const records = bytes.subarray(HEADER_BYTES);
    const isAsSent = scene.sent.some((sent) => Buffer.from(sent).includes(records));
    const isOwn = scene.topic.startsWith(scene.name) && (read('attributes') & 0x20n) === 0n;
    const producer = producerText(scene, Number(read('producerId')));
    const parts = [
      `${read('baseOffset')}..${read('baseOffset') + read('lastOffsetDelta')}`,
      `count=${read('count')} attributes=${read('attributes')} epoch=${read('leaderEpoch')}`,
      `time=${numberText(read('baseTimestamp'))}..${numberText(read('maxTimestamp'))}`,
      producer === '-1'
        ? ''
        : `producer=${producer}/${read('producerEpoch')}/${read('baseSequence')}`,
      isOwn && !isAsSent ? 'rewritten' : '',
      crcOf(bytes) === bytes.readUInt32BE(17) ? '' : 'wrong-crc',
    ];
    texts.push(`(${parts.filter((part) => part !== '').join(' ')})`);
  }
  return texts;
}
