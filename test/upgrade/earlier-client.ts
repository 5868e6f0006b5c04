/**
 * A user's program, which is copied to an earlier version to run on its SDK. It reads or works until it fails, and prints
 * the sizes of the values that it got, and the error.
 */
import { Relevo } from '@relevo/client';

const [address = '', how, topic = ''] = process.argv.slice(2);
const relevo = await Relevo.connect({ brokers: [address] });
const sizes: number[] = [];
try {
  if (how === 'queue') {
    for await (const job of relevo.queue({ group: topic, topics: [topic], prefetch: 0 })) {
      sizes.push(job.value?.length ?? 0);
      await job.accept();
    }
  } else {
    const options = { topics: [topic], from: 'earliest' } as const;
    const consumer =
      how === 'group'
        ? relevo.consumer({ ...options, group: 'earlier' })
        : relevo.consumer(options);
    for await (const { value } of consumer) sizes.push(value?.length ?? 0);
  }
} catch (error) {
  const { code, message } = error as { code: string; message: string };
  process.stdout.write(JSON.stringify({ sizes, code, message }));
}
await relevo.close();
