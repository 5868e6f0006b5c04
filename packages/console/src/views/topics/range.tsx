/** The form fields and URL parameters that select the range of records to browse or search. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import {
  Field,
  NUMBERS_PATTERN,
  parseNumbers,
  Select,
  type FormFields,
} from '../../components/fields.tsx';
import { formatExactTime } from '../../lib/format.ts';
import { useUrlQueryParams } from '../../lib/router.ts';

/** The form fields that select a range of records. `usual` is the label of the default start. */
export function RecordRangeFields({ usual }: { usual: 'Newest' | 'Oldest' }): VNode {
  const param = useUrlQueryParams();
  const from = param('from');
  const given = kindOf(from);
  const [kind, setKind] = useState(given);
  const oldest = usual === 'Newest' ? [['earliest', 'Oldest'] as const] : [];
  return (
    <>
      <Select
        label="From"
        name="start"
        value={kind}
        onChange={setKind}
        options={[['', usual], ...oldest, ['offset', 'An offset'], ['time', 'A time']]}
      />
      {kind === 'offset' && (
        <Field
          label="Offset"
          name="offset"
          type="number"
          defaultValue={given === kind ? from : ''}
          required
        />
      )}
      {kind === 'time' && (
        <Field
          label="Local time"
          name="time"
          type="datetime-local"
          defaultValue={given === kind ? formatExactTime(Date.parse(from)).slice(0, 16) : ''}
          required
        />
      )}
      <Field
        label="End time"
        name="until"
        type="datetime-local"
        defaultValue={param('until') && formatExactTime(Date.parse(param('until'))).slice(0, 16)}
      />
      <Field
        label="Partitions"
        name="partitions"
        pattern={NUMBERS_PATTERN}
        placeholder="All, or 0, 3"
        defaultValue={param('partitions')}
      />
    </>
  );
}

export const recordRangeUrlParams = (fields: FormFields): Record<string, string> => ({
  from: fields('time')
    ? new Date(fields('time')).toISOString()
    : fields('offset') || fields('start'),
  until: fields('until') && new Date(fields('until')).toISOString(),
  partitions: parseNumbers(fields('partitions')).join(','),
});

export const recordRangeOf = (
  param: FormFields,
): { from: string | undefined; until: string | undefined; partitions: number[] | undefined } => ({
  from: param('from') || undefined,
  until: param('until') || undefined,
  partitions: param('partitions') ? parseNumbers(param('partitions')) : undefined,
});

function kindOf(from: string): string {
  if (from === '' || from === 'earliest') return from;
  return /^-?\d+$/.test(from) ? 'offset' : 'time';
}
