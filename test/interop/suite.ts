/** Every client must pass the same cases, each with a cluster of its own. */
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, describe, test } from 'vitest';
import { PATIENT, TestCluster } from '../lib/cluster.ts';
import { DEADLINE_MS, until } from '../lib/wait.ts';
import { untilHandedBack } from '../lib/workload.ts';
import { itFindsTopics, itManagesGroups, itManagesTopics } from './admin.ts';
import type { Ability, Client } from './clients.ts';
import { outlivesBrokers } from './failover.ts';
import { sharesWork } from './groups.ts';
import { installed } from './install.ts';
import { Program } from './program.ts';
import { itReadsWhatTheSdkWrites, itSeeks, theSdkReadsWhatItWrites } from './records.ts';
import { Stage } from './stage.ts';
import {
  itCommitsAndAborts,
  itCommitsOffsetsInTransactions,
  itFindsTransactions,
  itIsFenced,
  itReadsOnlyCommitted,
} from './transactions.ts';

interface Case {
  readonly what: string;
  readonly run: (stage: Stage) => Promise<void>;
  readonly needs?: Ability;
}

/** Groups start sooner than by default, and members that were killed are removed sooner. */
const SETTINGS = {
  ...PATIENT,
  'group.initial.rebalance.delay.ms': 300,
  'group.consumer.session.timeout.ms': 6000,
};

const CASES: readonly Case[] = [
  { what: 'finds topics with their leaders and replicas', run: itFindsTopics },
  { what: 'writes records that the SDK reads, in each compression', run: theSdkReadsWhatItWrites },
  { what: 'reads what the SDK writes, in each compression', run: itReadsWhatTheSdkWrites },
  { what: 'seeks, and finds offsets by time', run: itSeeks },
  { what: 'creates, changes and deletes topics', needs: 'admin', run: itManagesTopics },
  { what: 'finds and deletes groups', needs: 'admin', run: itManagesGroups },
  { what: 'skips aborted transactions', run: itReadsOnlyCommitted },
  { what: 'commits and aborts transactions', needs: 'transactions', run: itCommitsAndAborts },
  {
    what: 'commits offsets in transactions',
    needs: 'transactions',
    run: itCommitsOffsetsInTransactions,
  },
  { what: 'is fenced in a transaction', needs: 'transactions', run: itIsFenced },
  {
    what: 'lists and describes transactions',
    needs: 'transaction admin',
    run: itFindsTransactions,
  },
];

const WITH_DEATHS: readonly Case[] = [
  ...(['eager', 'cooperative', 'consumer'] as const).map((protocol) => ({
    what: `shares the work in a group (${protocol}) while members come, leave and die`,
    ...{ needs: protocol, run: sharesWork(protocol) },
  })),
  {
    what: 'loses and repeats nothing while leaders are killed',
    ...{ needs: 'failover', run: outlivesBrokers },
  },
];

export function passes(client: Client): void {
  const found = installed(client.name, client.installation);
  if ('missing' in found) {
    console.log(`SKIPPED: nothing was tested with ${client.name}: ${found.missing}`);
    test.skip(`${client.name} is missing: ${found.missing}`, () => undefined);
    return;
  }
  const { command } = found;
  describe(client.name, () => {
    let stage: Stage;
    beforeAll(async () => {
      const cluster = await TestCluster.start({ settings: SETTINGS });
      const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
      const start = (): Program => new Program(command, cluster.kafka);
      stage = new Stage({ client, cluster, relevo, start, program: start() });
    });
    afterAll(async () => {
      // The cluster did not start.
      if (stage === undefined) return;
      await stage.program.kill();
      await stage.relevo.close();
      await stage.cluster.destroy();
    });

    const known = (cases: readonly Case[]): readonly Case[] =>
      cases.filter(({ needs }) => needs === undefined || !client.lacks.includes(needs));
    test.each(known([...CASES, ...WITH_DEATHS]))('$what', ({ run }) => run(stage));

    describe('without one of three brokers', () => {
      beforeAll(async () => {
        // Brokers were restarted. Their partitions must not move back during the next cases.
        await untilHandedBack(stage.relevo, DEADLINE_MS);
        const { admin } = stage.relevo;
        const { controllerId } = await admin.describeCluster();
        await stage.cluster.broker(controllerId).kill();
        await until('another controller to notice', async () => {
          const { brokers } = await admin.describeCluster();
          return brokers.some(({ id, fenced }) => id === controllerId && fenced);
        });
      });
      test.each(known(CASES))('$what', ({ run }) => run(stage));
    });
  });
}
