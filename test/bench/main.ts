/**
 * `npm run bench -- [NAME] [options]`
 *
 * Runs one of `benchmarks.ts`; default: throughput. The head of its file lists its options. Exits with 1 if
 * it fails, and with 2 if the command line is wrong.
 */
import { refuseUnknown } from '../lib/command.ts';
import { BENCHMARKS } from './benchmarks.ts';

const isNamed = process.argv[2]?.startsWith('-') === false;
const [name = 'throughput'] = isNamed ? process.argv.splice(2, 1) : [];
const load = BENCHMARKS.get(name) ?? refuseUnknown('benchmark', name, [...BENCHMARKS.keys()]);
const { run } = await load();
process.exit((await run()) ? 0 : 1);
