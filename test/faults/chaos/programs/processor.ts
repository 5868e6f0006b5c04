/** Copies a topic with the SDK. Arguments: brokers, input, output, group, timeout in ms. */
import { Relevo } from '@relevo/client';

const [, , bootstrap = '', input = '', output = '', group = '', timeoutMs] = process.argv;

const relevo = await Relevo.connect({ bootstrap, logLevel: 'warn' });
const processor = relevo.processor({
  group,
  topics: [input],
  from: 'earliest',
  transactionTimeoutMs: Number(timeoutMs),
});
console.log('ready');
await processor.run({ handler: ({ key, value }, { send }) => send({ topic: output, key, value }) });
