/** Sends cases to a cluster of one broker. */
import { randomBytes } from 'node:crypto';
import { errorMessageOf } from '@relevo/base/errors';
import { ADMIN } from '../../lib/secure-files.ts';
import type { Visit } from './cases/survey.ts';
import { Scene } from './scene.ts';
import type { Lane } from './scene.ts';
import { createUser } from './users.ts';
import type { Case } from './variations.ts';

const LANES = 8;

/** The answers by the names of the cases. */
export async function answersOf(
  address: string,
  cases: readonly Case[],
  { isSecured = false } = {},
): Promise<Map<string, string>> {
  const run = randomBytes(3).toString('hex');
  const answers = new Map(cases.map(({ name }) => [name, '']));
  const laneOf = (name: string): Lane => ({
    address,
    name: `${run}-${name}`,
    user: isSecured ? ADMIN.username : undefined,
    topics: new Map(),
  });
  let count = 10_000;
  const play = async (each: Case, scene: Scene): Promise<void> => {
    try {
      await scene.sharedTopic('records');
      answers.set(each.name, await each.run(scene));
      await scene.end();
    } catch (error) {
      answers.set(each.name, `${FAILED}${errorMessageOf(error)}`);
    }
  };
  const work = async (lane: Lane, queue: Iterable<Case>): Promise<void> => {
    for (const each of queue) await play(each, new Scene(lane, `${run}-${count++}`));
  };
  /** The cases that must run alone, as their own user. */
  const postponed = new Map<Case, Scene>();
  const workAs = async (user: string): Promise<void> => {
    const lane = { ...laneOf(user), guest: `${run}-${user}` };
    const newScene = (): Scene => new Scene(lane, `${lane.name}-${count++}`);
    const scenes = new Map(
      cases.filter((each) => each.user === user).map((each) => [each, newScene()]),
    );
    await createUser(newScene(), user, lane.guest, [...scenes.values()]);
    for (const [each, scene] of scenes) {
      if (each.runsAlone === true) postponed.set(each, scene);
      else await play(each, scene);
    }
  };
  await startCoordinators(new Scene(laneOf('start'), run));
  const users = new Set(cases.flatMap(({ user }) => user ?? [])).values();
  const together = cases
    .filter(({ runsAlone, user }) => runsAlone !== true && user === undefined)
    .values();
  await Promise.all(
    Array.from({ length: LANES }, async (_, n) => {
      for (const user of users) await workAs(user);
      await work(laneOf(`lane${n}`), together);
    }),
  );
  for (const [each, scene] of postponed) await play(each, scene);
  await work(
    laneOf('alone'),
    cases.filter(({ runsAlone, user }) => runsAlone === true && user === undefined),
  );
  return answers;
}

/** The same for a survey, which needs a cluster that nobody has used. */
export async function answersOfSurvey(
  address: string,
  visits: readonly Visit[],
): Promise<Map<string, string>> {
  const answers = new Map<string, string>();
  for (const { name, prepare, cases } of visits) {
    const lane: Lane = { address, name, topics: new Map() };
    const scene = new Scene(lane, name);
    await prepare(scene, lane);
    for (const each of cases) {
      answers.set(
        each.name,
        await each.run(scene).catch((error) => FAILED + errorMessageOf(error)),
      );
    }
    scene.disconnect();
  }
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
