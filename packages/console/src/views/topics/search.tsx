import type { HttpRouteInput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { Checkbox, Field, UrlParamToggle, useSubmit } from '../../components/fields.tsx';
import { EmptyState } from '../../components/states.tsx';
import { parseComparison } from '../../lib/comparison.ts';
import { setUrlParams, useUrlQueryParams } from '../../lib/router.ts';
import { RecordRangeFields, recordRangeOf, recordRangeUrlParams } from './range.tsx';
import { KeyFormat } from './record-tools.tsx';
import { SearchResults } from './search-results.tsx';

const FILTERS = ['text', 'key', 'field', 'header', 'cel'];

export function RecordSearchView({ topic }: { topic: string }): VNode {
  const param = useUrlQueryParams();
  const [round, setRound] = useState(0);
  const { onSubmit } = useSubmit((fields) => {
    setUrlParams(
      {
        ...recordRangeUrlParams(fields),
        ...Object.fromEntries([...FILTERS, 'case'].map((name) => [name, fields(name)])),
      },
      true,
    );
    setRound(round + 1);
  });
  const { name: headerKey, value: headerValue } = parseComparison(param('header'));
  const { name: path, value = '' } = parseComparison(param('field'));
  const input: HttpRouteInput<'searchRecords'> = {
    topic,
    ...recordRangeOf(param),
    text: param('text') || undefined,
    ignoreCase: param('case') === '',
    key: param('key') || undefined,
    header: headerKey ? { key: headerKey, value: headerValue } : undefined,
    field: path ? { path, value } : undefined,
    cel: param('cel') || undefined,
    values: 'text',
    decode: param('stored') === '',
  };
  const form = useRef<HTMLFormElement>(null);
  // Copy the search filters from the URL into the form, because the back button changes only the
  // URL.
  useLayoutEffect(() => {
    for (const name of FILTERS)
      Object.assign(form.current?.elements.namedItem(name) ?? {}, { value: param(name) });
    Object.assign(form.current?.elements.namedItem('case') ?? {}, { checked: !input.ignoreCase });
  }, [JSON.stringify(input)]);
  return (
    <>
      <form ref={form} class="card stack" role="search" onSubmit={onSubmit}>
        <div class="fields">
          <Field
            label="Text"
            name="text"
            defaultValue={param('text')}
            placeholder="Anywhere in a record"
          />
          <Field
            label="Key"
            name="key"
            defaultValue={param('key')}
            placeholder="Whole key, integer or UUID"
          />
          <Field
            label="Field"
            name="field"
            defaultValue={param('field')}
            placeholder="customer.id=42"
            pattern="[^=]*[^=!<>]=.*"
            hint={understood(path, value)}
          />
          <Field
            label="Header"
            name="header"
            defaultValue={param('header')}
            placeholder="name, or name=value"
            pattern="[^=]*[^=!<>](=.*)?"
            hint={understood(headerKey, headerValue)}
          />
        </div>
        <Field
          label="CEL expression"
          name="cel"
          defaultValue={param('cel')}
          placeholder='value.total > 100 && key.startsWith("eu-")'
          hint="It can use key, typedKey (a decoded key, binary integer or UUID), value (decoded, or parsed if it is JSON), text, headers, partition, offset and timestamp. Put double() or int() around numbers that are shown in quotes."
        />
        <div class="toolbar">
          <RecordRangeFields key={JSON.stringify(recordRangeOf(param))} usual="Oldest" />
          <KeyFormat />
          <UrlParamToggle label="Do not decode" param="stored" />
          <Checkbox label="Match case" name="case" defaultChecked={param('case') !== ''} />
          <div class="actions">
            <button class="primary">Search</button>
          </div>
        </div>
      </form>
      {[...FILTERS, 'from', 'until'].some(param) ? (
        <SearchResults key={JSON.stringify([input, round])} input={input} />
      ) : (
        <EmptyState title="Fill in at least one filter">
          A record must pass all of them. The brokers search, and say which offsets they have
          covered.
        </EmptyState>
      )}
    </>
  );
}

const understood = (name: string, value: string | undefined): string =>
  name && `Searched: ${name} ${value === undefined ? 'is present' : `is ${JSON.stringify(value)}`}`;
