import type { ApiRecord } from '@relevo/http-api/api';
import type { ComponentChildren, VNode } from 'preact';
import { useMemo } from 'preact/hooks';
import { formatBytes, formatRecordTime } from '../lib/format.ts';
import { schemaPageUrlPath, setUrlParams, useUrlQueryParams } from '../lib/router.ts';
import {
  bytesOf,
  hex,
  hexDump,
  indentJson,
  isJson,
  decodeBinaryKeyForDisplay,
} from '../lib/values.ts';
import { markInvisibleSpaces } from '../lib/visible.ts';
import { Badge } from './layout.tsx';
import type { ChildrenProps } from './props.ts';

const SHOWN_BYTES_MAX = 64 * 1024;

export function RecordDetail({ record, children }: ChildrenProps & { record: ApiRecord }): VNode {
  return (
    <div class="record-detail">
      {typeof record.value === 'string' ? (
        <Value record={record} value={record.value} />
      ) : (
        <p>No value. This tombstone deletes its key from a compacted topic.</p>
      )}
      <div class="stack">
        <dl class="facts">
          <dt>Key</dt>
          <dd>
            <RecordKey record={record} />
          </dd>
          <Decoding label="Key schema" schema={record.keySchema} error={record.keyError} />
          <Decoding label="Value schema" schema={record.valueSchema} error={record.valueError} />
          <dt>Time</dt>
          <dd>{formatRecordTime(record.timestamp)}</dd>
          <dt>Headers</dt>
          <dd>
            {record.headers.length === 0 && <i>none</i>}
            {record.headers.map(({ key, value, valueEncoding }) => (
              <div>
                <code class="json-name">{key}: </code>
                <InlineBytes value={value} encoding={valueEncoding} />
              </div>
            ))}
          </dd>
        </dl>
        {children}
      </div>
    </div>
  );
}

interface DecodingProps {
  readonly label: string;
  readonly schema: ApiRecord['valueSchema'];
  readonly error: string | undefined;
}

function Decoding({ label, schema, error }: DecodingProps): VNode | null {
  if (!schema && !error) return null;
  return (
    <>
      <dt>{label}</dt>
      {schema ? (
        <dd>
          <a href={schemaPageUrlPath(schema)}>
            {schema.subject}, version {schema.version}
          </a>
          <div class="muted">
            {schema.type} {schema.name} · id {schema.id}
          </div>
        </dd>
      ) : (
        <dd>Not decoded: {error}</dd>
      )}
    </>
  );
}

interface InlineProps {
  /** Why the value could not be decoded with its schema. */
  readonly error?: string | undefined;
  readonly value: unknown;
  readonly encoding: 'base64' | undefined;
  readonly isKey?: boolean;
  /** The most characters to show. It must be a multiple of 4, so that base64 can be cut there. */
  readonly lengthMax?: number | undefined;
}

/** Shows a key, value or header inline: text as it is, and other bytes in hex. */
export function InlineBytes({
  value,
  encoding,
  error,
  isKey = false,
  lengthMax = 4_096,
}: InlineProps): VNode {
  if (typeof value !== 'string') return <i>null</i>;
  if (value === '') return <i>empty</i>;
  const start = value.slice(0, lengthMax);
  const more = start === value ? '' : '…';
  return (
    <code title={error}>
      {error && <Badge tone="warning">not decoded</Badge>}
      {encoding ? (
        <>
          <i>hex </i>
          {hex(bytesOf(start, encoding)) + more}
        </>
      ) : (
        markInvisibleSpaces(start + more, isKey)
      )}
    </code>
  );
}

export function RecordKey({ record, lengthMax }: { record: ApiRecord; lengthMax?: number }): VNode {
  const typed = decodeBinaryKeyForDisplay(record, useUrlQueryParams()('keys'));
  if (!typed)
    return (
      <InlineBytes value={record.key} encoding={record.keyEncoding} lengthMax={lengthMax} isKey />
    );
  return (
    <code class="typed-key">
      <i>{typed.type} </i>
      {typed.text}
    </code>
  );
}

function Value({ record, value }: { record: ApiRecord; value: string }): VNode {
  const { valueEncoding, valueSchema, topic, partition, offset } = record;
  const content = useMemo(() => bytesOf(value, valueEncoding), [value, valueEncoding]);
  const formats = valueEncoding
    ? ['Hex', 'Text']
    : [...(isJson(value) ? ['JSON'] : []), 'Text', ...(valueSchema ? [] : ['Hex'])];
  const file = `${topic}-${partition}-${offset}.${valueSchema ? formats[0]?.toLowerCase() : 'bin'}`;
  const wanted = useUrlQueryParams()('format');
  const format = formats.find((name) => name.toLowerCase() === wanted) ?? formats[0];
  const shown = useMemo(
    () => formatted(content.subarray(0, SHOWN_BYTES_MAX), format),
    [content, format],
  );
  return (
    <div class="value">
      <div class="row">
        <div class="segments" role="group" aria-label="Format">
          {formats.map((name) => (
            <button
              aria-pressed={name === format}
              onClick={() => setUrlParams({ format: name.toLowerCase() })}
            >
              {name}
            </button>
          ))}
        </div>
        <small>
          {content.length > SHOWN_BYTES_MAX && `The first ${formatBytes(SHOWN_BYTES_MAX)} of `}
          {formatBytes(content.length)}
          {valueSchema && ', decoded'}
        </small>
        <div class="actions">
          <button onClick={() => download(file, content)}>Download</button>
        </div>
      </div>
      <pre tabIndex={0} class={format === 'Hex' ? 'hex' : ''}>
        {shown}
      </pre>
    </div>
  );
}

function formatted(content: Uint8Array, format: string | undefined): ComponentChildren {
  if (format === 'Hex') return hexDump(content);
  const decoded = new TextDecoder('utf-8', { ignoreBOM: true }).decode(content);
  return format === 'JSON'
    ? indentJson(decoded).map(({ kind, text }) => <span class={`json-${kind}`}>{text}</span>)
    : decoded;
}

export function download(name: string, content: Uint8Array): void {
  const href = URL.createObjectURL(
    new Blob([content.slice()], { type: 'application/octet-stream' }),
  );
  Object.assign(document.createElement('a'), { href, download: name }).click();
  URL.revokeObjectURL(href);
}
