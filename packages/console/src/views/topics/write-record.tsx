import type { HttpApiRecordToWrite } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { callApi } from '../../api/call.ts';
import { useQuery } from '../../api/use-query.ts';
import { Dialog, type DialogOutcome } from '../../components/dialog.tsx';
import {
  Checkbox,
  Field,
  optionalNumber,
  parseNameValuePairs,
  Select,
  type FormFields,
} from '../../components/fields.tsx';
import { plural } from '../../lib/format.ts';
import { isJson } from '../../lib/values.ts';

const ID_PLACES = ['payload', 'header'] as const;

export function WriteRecord({ topic }: { topic: string }): VNode {
  // The idempotency key changes only when the form is edited, so resubmitting writes no duplicate.
  const [idempotencyKey, setIdempotencyKey] = useState(randomKey);
  const { data, error } = useQuery('describeTopicSchemas', { topic }, 0);
  const [keySubject, valueSubject] = ['key', 'value'].map((part) =>
    data?.subjects.find(({ subject }) => subject === `${topic}-${part}`),
  );
  const subjects = [keySubject, valueSubject].flatMap((one) => one?.subject ?? []);
  const run = async (fields: FormFields): Promise<DialogOutcome> => {
    const kind = fields('kind');
    const encode = fields('encode') !== '';
    const key = fields('key') ? asJson(fields('key'), encode && !!keySubject) : 'null';
    const value =
      kind === 'null'
        ? 'null'
        : asJson(fields('value'), encode && kind === 'text' && !!valueSubject);
    const rest: Omit<HttpApiRecordToWrite, 'value'> = {
      valueEncoding: kind === 'base64' ? ('base64' as const) : undefined,
      headers: parseNameValuePairs(fields('headers')).map(([key, value]) => ({ key, value })),
      partition: optionalNumber(fields('partition')),
    };
    const body = `{"records":[{"key":${key},"value":${value},${JSON.stringify(rest).slice(1)}]}`;
    const { receipts, warnings } = await callApi(
      'writeRecords',
      {
        topic,
        encode: encode || undefined,
        valueMessage: (encode && fields('message')) || undefined,
        schemaIdIn: ID_PLACES.find((place) => encode && place === fields('schemaIdIn')),
      },
      { body, headers: { 'Idempotency-Key': idempotencyKey } },
    );
    const done = receipts
      .map(
        ({ partition, offset, syncedOn }) =>
          `Written to partition ${partition} at offset ${offset}, and synced on ${plural(syncedOn.length, 'broker')}.`,
      )
      .join(' ');
    return { done, warnings };
  };
  return (
    <Dialog
      title={`Write to ${topic}`}
      verb="Write"
      run={run}
      isIndependent
      onEdit={() => setIdempotencyKey(randomKey())}
    >
      <Field label="Key" name="key" placeholder="None" />
      <Field label="Value" name="value" rows={6} placeholder='{"status": "paid"}' />
      {error && (
        <small>The topic's schemas are not known, so nothing is encoded: {error.message}</small>
      )}
      {subjects.length > 0 && (
        <Checkbox label={`Encode with ${subjects.join(' and ')}`} name="encode" defaultChecked />
      )}
      {keySubject && (
        <Select label="Schema id in" name="schemaIdIn" options={[['', 'Default'], ...ID_PLACES]} />
      )}
      {valueSubject?.type === 'PROTOBUF' && (
        <Field label="Message" name="message" placeholder="The first of the schema" />
      )}
      <div class="fields">
        <Select
          label="Store as"
          name="kind"
          options={[
            ['text', 'Text or JSON'],
            ['base64', 'Bytes, from base64'],
            ['null', 'A tombstone, without value'],
          ]}
        />
        <Field label="Partition" name="partition" type="number" min={0} placeholder="By the key" />
      </div>
      <Field
        label="Headers"
        name="headers"
        rows={2}
        hint="Optional. One name=value in each line."
      />
    </Dialog>
  );
}

/** Encodes form text as a JSON string. With a schema, a valid JSON object or array is returned unchanged. */
const asJson = (text: string, hasSchema: boolean): string =>
  hasSchema && /^\s*[[{]/.test(text) && isJson(text) ? text : JSON.stringify(text);

/** `crypto.randomUUID` is missing on pages without TLS. */
const randomKey = (): string => crypto.getRandomValues(new Uint32Array(4)).join('-');
