import { utf8Encode } from '@relevo/base/bytes';
import type { InjectableIoPorts } from '@relevo/base/ports';
import {
  SIMULATED_CLUSTER_SECRET,
  SimulatedCluster,
  simulatedBrokerHost,
} from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { inLines, lineDoor } from './line-door.ts';

const addressOf = (broker: number): string => `${simulatedBrokerHost(broker)}:7000`;

/** Sends the requests and confirms every record. Collects the values, and all other answers. */
function talk({ sockets }: InjectableIoPorts, broker: number, ...requests: string[]) {
  const client = { values: [] as string[], answers: [] as string[], close: (): void => undefined };
  void sockets.connect(addressOf(broker), 1_000, (socket) => {
    const say = (line: string): boolean => socket.send([utf8Encode(`${line}\n`)]);
    requests.forEach(say);
    client.close = () => socket.end();
    const onBytes = inLines((line) => {
      const [verb, delivery, value = ''] = line.split(' ');
      if (verb !== 'GOT') return void client.answers.push(line);
      client.values.push(value);
      say(`DONE ${delivery}`);
    });
    return { onBytes, onEnd: () => undefined };
  });
  return client;
}

test('a door for a new protocol produces and consumes in a group, through any broker', () => {
  const world = new SimulationWorld({ seed: 7, limitMs: 300_000 });
  const cluster = new SimulatedCluster(world, {
    secrets: () => [SIMULATED_CLUSTER_SECRET],
    settings: () => ({ 'offsets.topic.num.partitions': '1' }),
    startOptions: () => ({ authorizer: { allows: (_, __, ___, name) => name !== 'secret' } }),
    components: (id, { sockets }, parts) => [lineDoor(addressOf(id), sockets, parts)],
  });
  return world.run(async () => {
    cluster.bootAll();
    const { admin } = await bootSimulatedClient(world, 'client', cluster.addresses);
    await admin.createTopic({ topic: 'orders', partitions: 3 });
    const ports = await new Promise<InjectableIoPorts>((booted) =>
      world.process('lines').boot(booted),
    );
    const members = cluster.ids.map((id) => talk(ports, id, 'JOIN billing orders'));
    const sent: string[] = [];
    const got = (): string[] => members.flatMap(({ values }) => values);
    const putThroughEachBroker = async (): Promise<void> => {
      for (const id of cluster.ids) {
        const values = Array.from({ length: 10 }, (_, at) => `v${sent.length + at}`);
        sent.push(...values);
        const { answers } = talk(ports, id, ...values.map((each) => `PUT orders ${each} ${each}`));
        await world.until('all are answered', () => answers.length === values.length, 10_000);
        expect(answers.filter((answer) => !/^OK \d \d+$/.test(answer))).toEqual([]);
      }
      await world.until('the group has them', () => got().length >= sent.length, 30_000);
    };

    await world.sleep(15_000);
    await putThroughEachBroker();
    expect(members.map(({ values }) => values.length)).not.toContain(0);
    // The others go on where this member has stopped.
    await world.sleep(100);
    members[0]?.close();
    await putThroughEachBroker();
    await world.sleep(5_000);
    expect(got().toSorted()).toEqual(sent.toSorted());

    // The door has no code for rights.
    const refused = ['PUT secret k v', 'JOIN secret orders'].map((line) => talk(ports, 1, line));
    await world.sleep(1_000);
    expect(refused.flatMap(({ answers }) => answers)).toEqual([
      'ERR TOPIC_AUTHORIZATION_FAILED',
      'ERR GROUP_AUTHORIZATION_FAILED',
    ]);
  });
});
