/** Server-sent events, read with fetch: `EventSource` can neither log in nor change its broker. */
import type { HttpRouteInput, HttpProblemDetails } from '@relevo/http-api/api';
import { currentBroker, switchToNextBroker } from './brokers.ts';
import { ApiError, sleep, sendHttpRequestToBroker } from './call.ts';

const RECONNECT_MS = 500;

interface Listener {
  readonly signal: AbortSignal;
  readonly onRecord: (json: string) => void;
  /** Called with the reason, which may be empty, when the stream is down, and with undefined when it runs. */
  readonly onTrouble: (reason: string | undefined) => void;
}

/** Follows a topic until the signal aborts. Rejects only if a retry cannot help. */
export async function tailTopicRecords(
  input: HttpRouteInput<'followRecords'>,
  { signal, onRecord, onTrouble }: Listener,
): Promise<void> {
  const headers: Record<string, string> = {};
  while (!signal.aborted) {
    const line = currentBroker();
    // Buffer records until the server sends the next event id. A reconnect resumes from the last
    // id, so records shown before then would appear twice.
    const pending: string[] = [];
    let reason = '';
    try {
      const response = await sendHttpRequestToBroker(line, 'followRecords', input, {
        signal,
        headers,
      });
      for await (const { event = 'message', id, data } of eventsOf(response)) {
        if (event === 'problem') throw new ApiError(JSON.parse(data ?? '') as HttpProblemDetails);
        if (event === 'ready') onTrouble(undefined);
        if (event === 'message' && data !== undefined) pending.push(data);
        if (id === undefined) continue;
        headers['Last-Event-ID'] = id;
        for (const json of pending.splice(0)) onRecord(json);
      }
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof ApiError)) switchToNextBroker(line);
      else if (error.retriable) reason = error.message;
      else throw error;
    }
    onTrouble(reason);
    await sleep(RECONNECT_MS);
  }
}

async function* eventsOf({ body }: Response): AsyncGenerator<Record<string, string>> {
  if (body === null) return;
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const events = (rest + chunk.value).split('\n\n');
    rest = events.pop() ?? '';
    for (const event of events) yield Object.fromEntries(event.split('\n').map(fieldOf));
  }
}

function fieldOf(line: string): [string, string] {
  const colon = line.indexOf(':');
  return [line.slice(0, colon), line.slice(colon + 1).trimStart()];
}
