/** Every client must pass the same cases. */
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, describe, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { DEADLINE_MS, until } from '../lib/wait.ts';
import { untilHandedBack } from '../lib/workload.ts';
import { itFindsTopics, itManagesGroups, itManagesTopics } from './admin.ts';
import type { Ability, Client } from './clients.ts';
import { outlivesBrokers } from './failover.ts';
import { sharesWork } from './groups.ts';
import { installed } from './install.ts';
import { Program } from './program.ts';
import {
  itReadsCompactedTopics,
  itReadsWhatTheSdkWrites,
  itSeeks,
  theSdkReadsWhatItWrites,
} from './records.ts';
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

/** Groups and compaction start sooner than by default, and members that were killed are removed sooner. */
const SETTINGS = {
  ...LONG_TIMEOUTS,
  'group.initial.rebalance.delay.ms': 300,
  'group.consumer.session.timeout.ms': 6000,
  'log.cleaner.backoff.ms': 100,
};

const CASES: readonly Case[] = [
  { what: 'finds topics with their leaders and replicas', run: itFindsTopics },
  { what: 'writes records that the SDK reads, in each compression', run: theSdkReadsWhatItWrites },
  { what: 'reads what the SDK writes, in each compression', run: itReadsWhatTheSdkWrites },
  { what: 'seeks, and finds offsets by time', run: itSeeks },
  { what: 'creates, changes and deletes topics', needs: 'admin', run: itManagesTopics },
  { what: 'finds and deletes groups', needs: 'admin', run: itManagesGroups },
  { what: 'skips aborted transactions', needs: 'read committed', run: itReadsOnlyCommitted },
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

/** Compaction needs all replicas to remove a tombstone. */
const WITH_ALL_BROKERS: readonly Case[] = [
  ...CASES,
  { what: 'reads each record of a compacted topic once', run: itReadsCompactedTopics },
];

const WITH_DEATHS: readonly Case[] = [
  ...(['eager', 'cooperative', 'consumer'] as const).map((protocol) => ({
    what: `shares the work in a group (${protocol}) while members come, leave and die`,
    needs: protocol,
    run: sharesWork(protocol),
  })),
  {
    what: 'loses and repeats nothing while leaders are killed',
    needs: 'failover',
    run: outlivesBrokers,
  },
];

/** All cases, with a cluster of its own. `own`: cases for this client alone. */
export function passes(client: Client, own: readonly Case[] = []): void {
  withCluster([client], (stage) => {
    test.each(known(client, [...WITH_ALL_BROKERS, ...own, ...WITH_DEATHS]))('$what', ({ run }) =>
      run(stage()),
    );

    describe('without one of three brokers', () => {
      beforeAll(async () => {
        const { relevo, cluster } = stage();
        // Brokers were restarted. Their partitions must not move back during the next cases.
        await untilHandedBack(relevo, DEADLINE_MS);
        const { controllerId } = await relevo.admin.describeCluster();
        await cluster.broker(controllerId).kill();
        await until('another controller to notice', async () => {
          const { brokers } = await relevo.admin.describeCluster();
          return brokers.some(({ id, fenced }) => id === controllerId && fenced);
        });
      });
      test.each(known(client, CASES))('$what', ({ run }) => run(stage()));
    });
  });
}

/** The cases in which nothing is killed. They take seconds. */
export function passBriefly(client: Client, own: readonly Case[] = []): void {
  withCluster([client], (stage) => {
    test.each(known(client, [...WITH_ALL_BROKERS, ...own]))('$what', ({ run }) => run(stage()));
  });
}

const known = ({ lacks }: Client, cases: readonly Case[]): readonly Case[] =>
  cases.filter(({ needs }) => needs === undefined || !lacks.includes(needs));

/** Calls `declare` for each client that can be installed. */
export function withCluster(
  clients: readonly Client[],
  declare: (stage: () => Stage, client: Client) => void,
): void {
  describe('with three brokers', () => {
    let cluster: TestCluster | undefined;
    afterAll(() => cluster?.destroy());
    for (const client of clients) {
      const found = installed(client.name, client.installation);
      if ('missing' in found) {
        console.log(`SKIPPED: nothing was tested with ${client.name}: ${found.missing}`);
        test.skip(`${client.name} is missing: ${found.missing}`, () => undefined);
        continue;
      }
      describe(client.name, () => {
        let stage: Stage;
        beforeAll(async () => {
          const { bootstrap, kafka } = (cluster ??= await TestCluster.start({
            settings: SETTINGS,
          }));
          const relevo = await Relevo.connect({ brokers: bootstrap });
          const start = (): Program => new Program(found.command, kafka);
          stage = new Stage({ client, cluster, relevo, start, program: start() });
        });
        afterAll(async () => {
          // The cluster did not start.
          if (stage === undefined) return;
          await stage.program.kill();
          await stage.relevo.close();
        });
        declare(() => stage, client);
      });
    }
  });
}
