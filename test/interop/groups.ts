/** Cases about groups: several programs share the partitions of a topic. */
import { expect } from 'vitest';
import { until } from '../lib/wait.ts';
import { Member, missingIn } from './member.ts';
import type { Protocol } from './program.ts';
import type { Stage } from './stage.ts';

const PARTITIONS = 6;
const RECORDS = 300;

export const sharesWork =
  (protocol: Protocol) =>
  async (stage: Stage): Promise<void> => {
    const topic = await stage.newTopic(PARTITIONS);
    const group = `group-of-${topic}`;
    const sent: string[] = [];
    const send = async (): Promise<void> => {
      const values = Array.from({ length: RECORDS }, (_, at) => `${sent.length + at}`);
      await stage.write(
        topic,
        values.map((value, at) => ({ partition: at % PARTITIONS, key: value, value })),
      );
      sent.push(...values);
    };
    const join = (): Promise<Member> => Member.join(stage.start(), { topic, group, protocol });
    /** All partitions are shared evenly, and everything was read. */
    const settled = async (...running: Member[]): Promise<void> => {
      const shares = (): string => running.map(({ partitions }) => partitions.length).join();
      const even = running.map(() => PARTITIONS / running.length).join();
      await until(
        `${even} partitions and all records`,
        async () => (await missingIn(members, sent, running)) === 0 && shares() === even,
        { state: () => ({ shares: shares(), read: members.map(({ records }) => records.length) }) },
      );
    };

    await send();
    const members = await Promise.all([join(), join(), join()]);
    const [victim, leaver, last] = members;
    if (victim === undefined || leaver === undefined || last === undefined) throw new Error();
    await settled(victim, leaver, last);
    await victim.kill();
    await send();
    await settled(leaver, last);
    await leaver.leave();
    await send();
    await settled(last);
    await last.leave();
    const { partitions } = await stage.relevo.admin.describeGroup(group);
    expect(partitions.map(({ lag }) => lag)).toEqual(Array.from({ length: PARTITIONS }, () => 0));
    await Promise.all([leaver.program.kill(), last.program.kill()]);
  };

/** The member learns only the ids of its topics, and asks for their names (KIP-848). */
export async function itSubscribesToAPattern(stage: Stage): Promise<void> {
  const topics = [await stage.newTopic(), await stage.newTopic()];
  for (const topic of topics) await stage.write(topic, [{ partition: 0, key: null, value: topic }]);
  const facts = { topic: topics.join('|'), group: `group-of-${topics[0]}`, isPattern: true };
  const member = await Member.join(stage.start(), { ...facts, protocol: 'consumer' });
  try {
    await until('the records of both', async () => (await missingIn([member], topics)) === 0);
  } finally {
    await member.kill();
  }
  expect(member.records).toHaveLength(2);
}
