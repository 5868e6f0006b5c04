/** Valid requests to a frozen topic, and again after its thaw. Kafka has no such state, so no answers are recorded. */
import { answerText } from '../answer-text.ts';
import { versionsOf } from '../messages.ts';
import { TOPIC, configsOf } from '../scene.ts';
import type { Scene } from '../scene.ts';
import type { Base, Case } from '../variations.ts';
import { GROUPS } from './groups.ts';
import { RECORDS } from './records.ts';
import { SHARES } from './shares.ts';
import { TRANSACTIONS } from './transactions.ts';

const CHANGING = /^(Produce|(Txn)?OffsetCommit|ShareFetch|ShareAcknowledge)$/;

async function setFrozen(scene: Scene, isFrozen: boolean): Promise<void> {
  const configs = configsOf({ 'topic.frozen': String(isFrozen) });
  const resources = [{ resourceType: TOPIC, resourceName: scene.topic, configs }];
  await scene.must('IncrementalAlterConfigs', { resources });
  await scene.caughtUp();
}

const frozenCase = ({ api, title = '', prepare, request }: Base, version: number): Case => ({
  api,
  name: `${api} v${version} ${title}`,
  async run(scene) {
    scene.version = version;
    await prepare?.(scene);
    const first = request(scene);
    await setFrozen(scene, true);
    const frozen = await scene.send(api, first, version);
    await setFrozen(scene, false);
    const again = { ...first, shareSessionEpoch: Number(first['shareSessionEpoch']) + 1 };
    const thawed = await scene.ask(api, again, version);
    return [frozen, thawed].map((one) => answerText(scene, { api, version }, one)).join(' → ');
  },
});

export const FROZEN_CASES: readonly Case[] = [...RECORDS, ...GROUPS, ...TRANSACTIONS, ...SHARES]
  .filter(({ api }) => CHANGING.test(api))
  .flatMap((base) =>
    (base.versions ?? versionsOf(base.api)).map((version) => frozenCase(base, version)),
  )
  // That request is refused anyway, because its partition was not added to the transaction.
  .filter(({ name }) => name !== 'Produce v11 in a transaction');
