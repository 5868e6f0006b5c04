/**
 * Counts the errors of each service per minute, by the time in the log lines.
 *
 *     npx relevo topic create service-logs
 *     echo "$(date -u +%FT%TZ) ERROR checkout card declined" | npx relevo produce service-logs
 *     npx tsx errors-per-minute.ts
 *
 * A minute's count goes to `errors-per-minute` once, when the minute and its grace are over. Errors that come after that go
 * to `service-logs.late`, and lines without a time to `service-logs.failed`.
 */
import { Relevo, serializers } from '@relevo/client';
import { streams, tumbling } from '@relevo/streams';

function parse(line: string): { timeMs: number; level: string; service: string; line: string } {
  const [, time = '', level = '', service = ''] = /^(\d{4}-\S+) (\S+) (\S+)/.exec(line) ?? [];
  const timeMs = Date.parse(time);
  if (Number.isNaN(timeMs)) throw new Error('a line must begin with TIME LEVEL SERVICE');
  return { timeMs, level, service, line };
}

const app = streams({
  id: 'errors-per-minute',
  onError: { deadLetterTopic: 'service-logs.failed' },
});
app
  .stream('service-logs', { value: serializers.string, timestamp: (line) => parse(line).timeMs })
  .map(parse)
  .filter(({ level }) => level === 'ERROR')
  .groupBy(({ service }) => service)
  .window(tumbling('1m', { grace: '10s', late: 'service-logs.late' }))
  .count('errors')
  .map(({ key, start, value }) => ({
    service: key,
    minute: new Date(start).toISOString(),
    errors: value,
  }))
  .to('errors-per-minute');

const { RELEVO_BOOTSTRAP = 'localhost:9093' } = process.env;
const relevo = await Relevo.connect({
  bootstrap: RELEVO_BOOTSTRAP,
  waitForBrokers: true,
  connectTimeoutMs: Infinity,
});
for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => void Promise.all([app.close(), relevo.close({ timeoutMs: 20_000 })]));
try {
  await app.run(relevo);
} finally {
  await relevo.close();
}
