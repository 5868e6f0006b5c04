/** Books the transfers of `../ledger.ts`. Argument: brokers. */
import { Relevo } from '@relevo/client';
import { book, bookkeeper } from '../ledger.ts';

const relevo = await Relevo.connect({ bootstrap: process.argv[2], logLevel: 'warn' });
console.log('ready');
await bookkeeper(relevo).run({ handler: book });
