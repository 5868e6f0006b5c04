/** Warnings for writes that were stored as sent, but are probably not what the sender meant. */
import { isUtf8 } from 'node:buffer';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { NO_TIMESTAMP } from '@relevo/record/batch-header';
import type { RecordToProduce } from '@relevo/services/relay/records';
import { utf8Encode } from '@relevo/base/bytes';
import { isJson } from '@relevo/http-api/json-check';
import { charsetFromByteOrderMark } from './bodies.ts';
import { sniffContentCoding } from './content-codings.ts';
import type { HttpSubmittedRecord } from './record-bodies.ts';

/** Only the beginning of a value is examined, so that large writes stay fast. */
const EXAMINED_BYTES = 16 * 1024;
const DAY_MS = 24 * 3600 * 1000;
/** Matches what JavaScript makes of a value that was not serialized, such as "[object Object]". */
const UNSERIALIZED = /^(\[object \w+\](,|$)|undefined$)/;
const RECORD_LIST = /^\s*\{\s*("\w+"\s*:\s*"[^"]*"\s*,\s*)*"records"\s*:\s*\[/;
const JSON_LIST = /^\s*\[\s*\{/;
const AS_RECORDS = 'send {"records":[…]} with "Content-Type: application/json"';

/**
 * Warns if storing a whole request body as one record value looks like a mistake. `isMeant` is true
 * if the client asked for that with `?raw=true`.
 */
export function rawBodyWarnings(body: Uint8Array, mediaType: string, isMeant: boolean): string[] {
  if (isMeant ? mediaType === 'multipart/form-data' : mediaType.startsWith('multipart/'))
    return [
      'the multipart body was stored as one value, with its MIME boundaries and headers: to store only a file, use curl --data-binary @FILE with ?raw=true, instead of -F',
    ];
  const doubt = isMeant ? undefined : doubtAboutBody(body, mediaType);
  return doubt === undefined
    ? []
    : [`the body was stored as one value, but it ${doubt}; if you meant that, add ?raw=true`];
}

function doubtAboutBody(body: Uint8Array, mediaType: string): string | undefined {
  if (body.length === 0) return 'is empty: for a tombstone, send a record with "value":null';
  const coding = sniffContentCoding(body);
  if (coding !== undefined && !mediaType.includes(coding))
    return `is compressed: send the header "Content-Encoding: ${coding}"`;
  const text = beginningOf(body);
  if (RECORD_LIST.test(text) || mediaType.startsWith('application/vnd.kafka.'))
    return `looks like a list of records: ${AS_RECORDS}`;
  if (/^\s*\{.*\}[ \t]*[\r\n]\s*\{/.test(text) || /ndjson|json-?(l$|lines|seq)/.test(mediaType))
    return 'looks like JSON lines: add ?split=lines, or send one {"value":…} per line with "Content-Type: application/x-ndjson"';
  if (/^[\s[]*\{\s*("key"\s*:[^,]*,\s*"value"\s*:|"value"\s*:\s*["{])/.test(text))
    return `has the fields of a record: ${AS_RECORDS}`;
  if (JSON_LIST.test(text)) return 'looks like a list: for one record per item, add ?split=items';
  if (/csv|tab-separated/.test(mediaType) && /[\r\n]./.test(text))
    return `has several rows: for one record each, add ?split=lines, or ${AS_RECORDS}`;
  if (/^@\S*[./]\w+$/.test(text))
    return 'looks like the name of a file: curl sends its content with --data-binary @FILE';
  if (/^text\/|json$/.test(mediaType) && !isUtf8(body))
    return 'is not UTF-8, so it is read back as base64: convert it';
  return doubtAboutText(text, body.length);
}

/** Warns if a body that was split into lines is a JSON array, or an object that spans several lines. */
export function splitBodyWarnings(body: Uint8Array): string[] {
  const text = beginningOf(body);
  if (!JSON_LIST.test(text) && !/^\s*[[{][ \t]*[\r\n]/.test(text)) return [];
  return [
    'each line was stored as a value, but the body looks like one JSON document: use ?split=items for an array, or ?raw=true',
  ];
}

/**
 * Warns about a key or value that looks wrongly serialized, such as "[object Object]". Only the
 * first record is checked, because a bug in the client's serialization would affect all records.
 */
export function serializationWarnings([first]: readonly RecordToProduce[]): string[] {
  return (['key', 'value'] as const).flatMap((field) => {
    const bytes = first?.[field];
    const doubt = bytes && doubtAboutText(beginningOf(bytes), bytes.length);
    return doubt === undefined ? [] : `records.0: the ${field} ${doubt}`;
  });
}

function doubtAboutText(text: string, bytes: number): string | undefined {
  if (UNSERIALIZED.test(text))
    return 'looks like a JavaScript value that was not serialized: use JSON.stringify';
  if (/^"\[?\{\\"/.test(text)) return 'looks like JSON that was serialized twice: do that once';
  if (
    bytes <= EXAMINED_BYTES &&
    /^[\s'[]*\{\s*(["'“]|\w+\s*:)/.test(text) &&
    !isJson(utf8Encode(text))
  )
    return 'begins like JSON and is not valid JSON, so it is read back as text: check its quotes, commas and brackets';
  return undefined;
}

const beginningOf = (bytes: Uint8Array): string =>
  new TextDecoder(charsetFromByteOrderMark(bytes)).decode(bytes.subarray(0, EXAMINED_BYTES));

/**
 * Warns about suspicious topics and timestamps in records. Each kind of mistake
 * gets one warning, which names the first affected record and counts the rest.
 */
export function recordFieldWarnings(
  records: readonly HttpSubmittedRecord[],
  { topic, settings, nowMs }: { topic: string; settings: TopicSettings; nowMs: number },
): string[] {
  const found = new Map<string, { readonly at: number; readonly text: string; others: number }>();
  const note = (kind: string, at: number, text: () => string): void => {
    const earlier = found.get(kind);
    if (earlier === undefined) found.set(kind, { at, text: text(), others: 0 });
    else earlier.others++;
  };
  records.forEach(({ timestampMs: ms, wantedTopic = topic }, at) => {
    if (wantedTopic !== topic)
      note(
        'topic',
        at,
        () => `"topic" is ignored: the record was written to "${topic}", as the URL says`,
      );
    if (ms === undefined || ms === NO_TIMESTAMP) return;
    if (settings.messageTimestampType === 'LogAppendTime')
      note(
        'replaced',
        at,
        () =>
          `timestamp ${ms} was replaced by the broker's time, because the topic has message.timestamp.type=LogAppendTime`,
      );
    else if (ms > nowMs + DAY_MS)
      note(
        'future',
        at,
        () =>
          `timestamp ${ms} is more than a day in the future: timestamps are in milliseconds, and do not delay a record`,
      );
  });
  return [...found.values()].map(
    ({ at, others, text }) => `records.${at}${others > 0 ? ` and ${others} more` : ''}: ${text}`,
  );
}
