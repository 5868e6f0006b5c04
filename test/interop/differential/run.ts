/** Sends cases to a cluster of one broker. */
import { randomBytes } from 'node:crypto';
import { messageOf } from '@relevo/base/errors';
import { Scene } from './scene.ts';
import type { Lane } from './scene.ts';
import type { Case } from './variations.ts';

const LANES = 8;

/** The answers by the names of the cases. */
export async function answersOf(
  address: string,
  cases: readonly Case[],
): Promise<Map<string, string>> {
  const run = randomBytes(3).toString('hex');
  const answers = new Map(cases.map(({ name }) => [name, '']));
  const lanes = Array.from({ length: LANES }, (_, n): Lane => ({
    address,
    name: `${run}-lane${n}`,
    topics: new Map(),
  }));
  let count = 10_000;
  const work = async (lane: Lane, queue: Iterable<Case>): Promise<void> => {
    for (const each of queue) {
      const scene = new Scene(lane, `${run}-${count++}`);
      try {
        await scene.sharedTopic('records');
        answers.set(each.name, await each.run(scene));
        await scene.end();
      } catch (error) {
        answers.set(each.name, `${FAILED}${messageOf(error)}`);
      }
    }
  };
  await startCoordinators(new Scene({ address, name: run, topics: new Map() }, run));
  const together = cases.filter(({ runsAlone }) => runsAlone !== true).values();
  await Promise.all(lanes.map((lane) => work(lane, together)));
  await work(
    { address, name: `${run}-alone`, topics: new Map() },
    cases.filter(({ runsAlone }) => runsAlone === true),
  );
  return answers;
}

/** The start of the text of a case that has no answer. */
export const FAILED = 'failed: ';

/** Brokers create their internal topics when they are first needed. */
async function startCoordinators(scene: Scene): Promise<void> {
  for (const keyType of [0, 1]) {
    await scene.must('FindCoordinator', { keyType, coordinatorKeys: [scene.name] });
  }
  await scene.ownTopic();
  const topics = [{ topicName: scene.topic, partitions: [{}] }];
  await scene.must('AlterShareGroupOffsets', { groupId: scene.group, topics });
  await scene.must('InitProducerId', {
    transactionalId: scene.transactionalId,
    transactionTimeoutMs: 1000,
  });
  await scene.end();
}
