/** Adds a produce request's W3C trace context to its records, as headers. */
import { defined } from '@relevo/base/assert';
import { utf8Encode } from '@relevo/base/bytes';
import { BATCH_OVERHEAD } from '@relevo/record/batch-header';
import { measureRecord } from './partition-writes.ts';
import type { ProxyBatchSplitParameters, BatchPortion } from './portions.ts';
import type { RecordToProduce, TraceContext } from './records.ts';

const UNLIMITED = { topic: '', bytes: Infinity, advice: '' };

/** Adds the trace headers to the records, except to those that would then not fit into a batch. */
export function withTraceHeaders(
  records: readonly RecordToProduce[],
  trace: TraceContext,
  { wallMs, batchBytes }: Pick<ProxyBatchSplitParameters, 'wallMs' | 'batchBytes'>,
): RecordToProduce[] {
  const addTrace = tracer(trace.headers);
  let lacksRoom = false;
  const all = records.map((record, index) => {
    const traced = addTrace(record);
    if (
      traced === record ||
      fitsInBatch(measureRecord(traced, index, wallMs, UNLIMITED), batchBytes)
    )
      return traced;
    lacksRoom = true;
    return record;
  });
  if (lacksRoom) trace.onNoRoom();
  return all;
}

/**
 * Adds the trace headers to records that are already divided into batches. The batches are not
 * split again, even if the headers take them over the size limit.
 */
export function portionsWithTraceHeaders(
  portions: readonly BatchPortion[],
  records: readonly RecordToProduce[],
  headers: TraceContext['headers'],
  wallMs: number,
): BatchPortion[] {
  const addTrace = tracer(headers);
  return portions.map((portion) => {
    const traced = portion.records.map(({ index }) =>
      measureRecord(addTrace(defined(records[index], 'a record')), index, wallMs, UNLIMITED),
    );
    return {
      ...portion,
      records: traced,
      bytes: traced.reduce((sum, { bytes }) => sum + bytes, 0),
    };
  });
}

export const fitsInBatch = ({ bytes }: Pick<BatchPortion, 'bytes'>, batchBytes: number): boolean =>
  BATCH_OVERHEAD + bytes <= batchBytes;

function tracer(trace: TraceContext['headers']): (record: RecordToProduce) => RecordToProduce {
  const added = Object.entries(trace).map(([key, text]) => ({ key, value: utf8Encode(text) }));
  return (record) => {
    const { headers = [] } = record;
    const hasOwn = headers.some(({ key }) => key === 'traceparent');
    return hasOwn ? record : { ...record, headers: [...headers, ...added] };
  };
}
