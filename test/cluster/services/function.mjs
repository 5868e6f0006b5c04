/** A serverless function that records a payment. Each line of its input is a call. Argument: brokers. */
import { createInterface } from 'node:readline';
import { Relevo, serializers } from 'relevo/client';

const relevo = await Relevo.connect({ bootstrap: process.argv[2].split(',') });
const producer = relevo.producer({ compression: 'zstd', value: serializers.json() });

async function handler(payment) {
  await producer.send({ topic: 'payments', key: payment.customer, value: payment });
  return relevo.health().isLive ? 'recorded' : 'not live';
}

process.once('SIGTERM', () => {
  process.stdin.destroy();
  void relevo.close({ timeoutMs: 20_000 });
});
createInterface({ input: process.stdin }).on('line', (line) => {
  handler(JSON.parse(line)).then(console.log, (error) => console.log(String(error)));
});
