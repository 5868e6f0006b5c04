/** Holds Relevo's answers against those that were recorded from Kafka. */
import { startCluster } from '@relevo/testing';
import { expect } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { secureFiles } from '../../lib/secure-files.ts';
import type { Visit } from './cases/survey.ts';
import {
  ALLOWED_STOPS,
  DIFFERENCES,
  SECURED_DIFFERENCES,
  SURVEY_DIFFERENCES,
} from './differences.ts';
import type { Difference } from './differences.ts';
import { harmsOf } from '../../lib/client-reactions.ts';
import { readRecorded } from './recorded.ts';
import { FAILED, answersOf, answersOfSurvey } from './run.ts';
import type { Case } from './variations.ts';

function faultsOf(name: string, kafka: string, relevo: string): string[] {
  const mayStop = Object.values(ALLOWED_STOPS)
    .flat()
    .some((cases) => cases.test(name));
  return harmsOf(name.split(' ')[0] ?? '', kafka, relevo)
    .filter(({ kind }) => kind !== 'stops' || !mayStop)
    .map(({ text }) => `${name}: ${text}`);
}

/** Fails for a difference that no rule allows, or that harms a client. Returns the rules that were needed. */
export function compare(
  answers: ReadonlyMap<string, string>,
  allowed: readonly Difference[],
): Set<Difference> {
  const recorded = readRecorded();
  const different = [...answers]
    .map(([name, relevo]) => ({ name, kafka: recorded.get(name) ?? '', relevo }))
    .filter(({ kafka, relevo }) => kafka !== relevo)
    .map(({ name, kafka, relevo }) => ({
      text: `${name}\n  Kafka:  ${kafka}\n  Relevo: ${relevo}`,
      faults: faultsOf(name, kafka, relevo),
      rules: allowed.filter(
        ({ cases, when }) => cases.test(name) && !relevo.startsWith(FAILED) && when(kafka, relevo),
      ),
    }));
  const unexplained = different.filter(({ rules }) => rules.length === 0);
  console.log(
    `${answers.size} cases: ${answers.size - different.length} equal, ` +
      `${different.length - unexplained.length} documented, ${unexplained.length} unexplained`,
  );
  if (unexplained.length > 0) expect.fail(unexplained.map(({ text }) => text).join('\n'));
  const harmful = different.flatMap(({ faults }) => faults);
  if (harmful.length > 0) expect.fail(harmful.join('\n'));
  return new Set(different.flatMap(({ rules }) => rules));
}

/** The same for a survey, with a new broker. */
export async function compareSurvey(visits: readonly Visit[]): Promise<Set<Difference>> {
  await using cluster = await startCluster({ brokers: 1 });
  const answers = await answersOfSurvey(cluster.kafkaBootstrap[0] ?? '', visits);
  return compare(answers, SURVEY_DIFFERENCES);
}

/** The same, with a broker of its own that is set up like `secured-kafka.properties`. */
export async function compareSecured(cases: readonly Case[]): Promise<Set<Difference>> {
  const files = await secureFiles();
  const cluster = await TestCluster.start({
    brokers: 1,
    settings: {
      ...LONG_TIMEOUTS,
      'listener.security.protocol.map': 'default:SASL_PLAINTEXT',
      'sasl.admin.password.file': files.settings['sasl.admin.password.file'],
      'sasl.enabled.mechanisms': 'PLAIN,SCRAM-SHA-256',
      'sasl.plaintext.secrets.allowed': true,
      'group.initial.rebalance.delay.ms': 0,
      'default.replication.factor': 1,
      'min.insync.replicas': 1,
    },
  });
  try {
    const answers = await answersOf(cluster.kafka, cases, { isSecured: true });
    return compare(answers, [...DIFFERENCES, ...SECURED_DIFFERENCES]);
  } finally {
    await cluster.destroy();
  }
}
