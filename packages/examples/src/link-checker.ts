/** Checks the URLs in the topic "links". Any number of instances share them as a queue. */
import { Relevo, serializers } from '@relevo/client';

const relevo = await Relevo.connect({
  bootstrap: process.env['RELEVO_BOOTSTRAP'] ?? 'localhost:9093',
});
for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => void relevo.close({ timeoutMs: 20_000 }));

const queue = relevo.queue({
  group: 'link-checker',
  topics: ['links'],
  value: serializers.string,
  concurrency: 20,
  attempts: 4,
  backoffMs: 500,
  deadLetterTopic: 'links-failed',
});

await queue.run(async (job) => {
  if (job.value === null || !URL.canParse(job.value)) return job.reject('not a URL');
  const signal = AbortSignal.any([job.signal, AbortSignal.timeout(10_000)]);
  const { status } = await fetch(job.value, { method: 'HEAD', signal });
  // An error releases the job, so it comes again after the back-off.
  if (status >= 500) throw new Error(`the server answered ${status}`);
  console.log(`${status} ${job.value}`);
  return job.accept({ status });
});
