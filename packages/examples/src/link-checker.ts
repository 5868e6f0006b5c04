/** Checks the URLs in the topic "links". Any number of instances share them as a queue. */
import { Relevo, UnrecoverableError, serializers } from '@relevo/client';

const relevo = await Relevo.connect({
  bootstrap: process.env['RELEVO_BOOTSTRAP'] ?? 'localhost:9093',
});
for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => void relevo.close({ timeoutMs: 20_000 }));

const queue = relevo.queue({
  group: 'link-checker',
  topics: ['links'],
  value: serializers.string,
});

await queue.run({
  concurrency: 20,
  retry: { attempts: 4, initialMs: 500, jitter: 0.5 },
  timeoutMs: 10_000,
  deadLetterTopic: 'links-failed',
  result: serializers.json<{ status: number }>(),
  handler: async (job, { signal }) => {
    if (job.value === null || !URL.canParse(job.value)) throw new UnrecoverableError('not a URL');
    const { status } = await fetch(job.value, { method: 'HEAD', signal });
    // An error releases the job, so it comes again after the back-off.
    if (status >= 500) throw new Error(`the server answered ${status}`);
    console.log(`${status} ${job.value}`);
    return { status };
  },
});
