/** Records Kafka's answers again; see README.md. */
import { parseArgs } from 'node:util';
import { ALL_CASES, CASES, SECURED_CASES } from './cases/all.ts';
import { readRecorded, writeRecorded } from './recorded.ts';
import { FAILED, answersOf } from './run.ts';

const SAVED_EVERY = 1000;

const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: { missing: { type: 'boolean' }, secured: { type: 'boolean' } },
});
const [address, pattern = ''] = positionals;
if (address === undefined) {
  console.error(
    'give the address of a new Kafka with one broker, and perhaps a pattern for the names of cases',
  );
  process.exit(2);
}
const recorded = readRecorded();
const isSecured = values.secured === true;
const chosen = (isSecured ? SECURED_CASES : CASES).filter(
  ({ name }) => new RegExp(pattern).test(name) && !(values.missing === true && recorded.has(name)),
);
let failures = 0;
for (let done = 0; done < chosen.length; done += SAVED_EVERY) {
  const next = chosen.slice(done, done + SAVED_EVERY);
  for (const [name, answer] of await answersOf(address, next, { isSecured })) {
    if (answer.startsWith(FAILED)) console.error(`${++failures}. ${name} ${answer}`);
    else recorded.set(name, answer);
  }
  writeRecorded(ALL_CASES.map(({ name }) => [name, recorded.get(name)]));
  console.log(`${Math.min(done + SAVED_EVERY, chosen.length)} of ${chosen.length} cases`);
}
process.exit(failures === 0 ? 0 : 1);
