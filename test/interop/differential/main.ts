/** Records Kafka's answers again; see README.md. */
import { parseArgs } from 'node:util';
import { ALL_CASES, CASES, SECURED_CASES } from './cases/all.ts';
import { SURVEY } from './cases/survey.ts';
import { readRecorded, writeRecorded } from './recorded.ts';
import { FAILED, answersOf, answersOfSurvey } from './run.ts';

const SAVED_EVERY = 1000;

const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: {
    missing: { type: 'boolean' },
    secured: { type: 'boolean' },
    survey: { type: 'boolean' },
  },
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

function save(answers: ReadonlyMap<string, string>): void {
  for (const [name, answer] of answers) {
    if (answer.startsWith(FAILED)) console.error(`${++failures}. ${name} ${answer}`);
    else recorded.set(name, answer);
  }
  writeRecorded(ALL_CASES.map(({ name }) => [name, recorded.get(name)]));
}

if (values.survey === true) save(await answersOfSurvey(address, SURVEY));
else {
  for (let done = 0; done < chosen.length; done += SAVED_EVERY) {
    save(await answersOf(address, chosen.slice(done, done + SAVED_EVERY), { isSecured }));
    console.log(`${Math.min(done + SAVED_EVERY, chosen.length)} of ${chosen.length} cases`);
  }
}
process.exit(failures === 0 ? 0 : 1);
