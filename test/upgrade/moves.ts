/** A move that is still running, and a changed setting, for the recorded data directories. */
import type { Relevo } from '@relevo/client';
import type { RecordedRecord } from './recorded-cluster.ts';

const topic = 'moving';
const partitions = [{ topic, partition: 0, replicas: [2] }];
const SETTING = 'num.partitions';

/** What `finishMoves` must find. */
export const MOVES = {
  setting: { value: '7', source: 'cluster' },
  running: [{ topic, from: [1], to: [2], bytesPerSecond: 1 }],
  replicas: [2],
};

export async function recordMoves(relevo: Relevo): Promise<RecordedRecord[]> {
  const { admin } = relevo;
  await admin.alterBrokerSettings({ set: { [SETTING]: MOVES.setting.value } });
  await admin.createTopic({ topic, assignment: [[1]] });
  const producer = relevo.producer();
  const records: RecordedRecord[] = [];
  for (const letter of 'abc') {
    const record = { topic, key: null, value: letter.repeat(10_000), timestamp: 1_700_000_000_000 };
    const { partition, offset } = await producer.send(record);
    records.push({ ...record, partition, offset, headers: [] });
  }
  await admin.moves.start({ partitions, bytesPerSecond: 1 });
  return records;
}

export async function finishMoves({ admin }: Relevo) {
  const [{ value, source } = {}] = await admin.describeBrokerSettings({ names: [SETTING] });
  const { moves } = await admin.moves.list({ topics: [topic] });
  await admin.moves.start({ partitions });
  await admin.moves.wait({ topics: [topic], timeoutMs: 60_000 });
  const { partitions: after } = await admin.describeTopic(topic);
  return {
    setting: { value, source },
    running: moves.map(({ from, to, bytesPerSecond }) => ({ topic, from, to, bytesPerSecond })),
    replicas: after[0]?.replicas,
  };
}
