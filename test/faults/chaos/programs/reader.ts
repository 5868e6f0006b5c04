/** Prints `offset:value` for each record, without the filler. Arguments: brokers, topic, rack. */
import { Relevo } from '@relevo/client';

const [, , bootstrap = '', topic = '', rack = ''] = process.argv;

const relevo = await Relevo.connect({ bootstrap, logLevel: 'warn' });
for await (const record of relevo.consumer({ topics: [topic], from: 'earliest', rack })) {
  console.log(`${record.offset}:${String(record.value).replace(/x+$/, '')}`);
}
