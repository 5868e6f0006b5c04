/**
 * Tests a consumer group whose members join, leave, crash, freeze and are cut off, while brokers
 * fail too. Each record must be processed, in order by key, and no partition may have two owners.
 * Clean joins and leaves must cause no duplicates. In the end the members must share the partitions
 * evenly.
 */
import type { Scenario } from '../cluster/run.ts';
import { SIMULATED_CLUSTER_SECRET, LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { runRandomOutage } from '../faults/outages.ts';
import type { SimulatedGroupMember } from '../workloads/simulated-sdk-group-member.ts';
import { GroupWorkload } from '../workloads/group-workload.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import { SIMULATED_KAFKA_LISTENER_SETTINGS } from '../workloads/kafka/simulated-kafka-client-factory.ts';

const SESSION_TIMEOUT_MS = 6_000;
const SETTINGS = {
  'offsets.topic.num.partitions': '2',
  'group.consumer.session.timeout.ms': String(SESSION_TIMEOUT_MS),
  'group.consumer.heartbeat.interval.ms': '500',
  'group.consumer.disconnect.grace.ms': '1500',
};

const MEMBER_FAULTS = ['kill', 'freeze', 'cut off', 'cut out', 'cut into'] as const;

/** `speaksKafka`: some members, or all, speak the Kafka protocol. */
export const consumerGroupsScenario = ({
  speaksKafka,
}: {
  readonly speaksKafka: boolean;
}): Scenario =>
  scriptedScenario(
    'groups',
    async ({ world, prng, start }) => {
      const partitions = prng.integer(1, 8);
      /** A gentle run has only clean joins and leaves, so no record may be processed twice. */
      const isGentle = prng.chance(0.2);
      const { cluster, client } = await start({
        secrets: () => [SIMULATED_CLUSTER_SECRET],
        settings: () => ({ ...SETTINGS, ...(speaksKafka && SIMULATED_KAFKA_LISTENER_SETTINGS) }),
      });
      const group = new GroupWorkload(world, prng, {
        topic: 'orders',
        group: 'billing',
        brokers: cluster.addresses,
        keys: 10,
        partitions,
        isGentle,
        speaksKafka,
        workMs: prng.pick([1, 20, 200]),
      });
      /** The members that are frozen or cut off at the moment. */
      const hurt = new Set<string>();
      const note = (what: string, { name }: SimulatedGroupMember): void => {
        world.count(what);
        world.note('fault', name, what);
      };

      async function hurtMember(member: SimulatedGroupMember): Promise<void> {
        const { name, process } = member;
        const fault = prng.pick(MEMBER_FAULTS);
        note(fault, member);
        const forMs = prng.pick([300, 2_000, SESSION_TIMEOUT_MS, 2 * SESSION_TIMEOUT_MS]);
        if (fault === 'kill') return process.kill({ unsynced: 'keep', silent: prng.chance(0.3) });
        hurt.add(name);
        let end = (): void => process.resume();
        // Kafka's clients do not notice a suspend.
        const maySuspend = !speaksKafka && forMs > SESSION_TIMEOUT_MS;
        if (fault === 'freeze' && maySuspend) end = process.suspend();
        else if (fault === 'freeze') process.pause();
        else
          end = world.cut(name, cluster.hosts, {
            out: fault !== 'cut into',
            into: fault !== 'cut out',
          });
        const restored = world
          .sleep(prng.between(0, forMs))
          .then(end)
          .then(() => hurt.delete(name));
        // Wait for the member's fault to end, or let it overlap with another, such as a broker's.
        const next = prng.pick(['wait', 'wait', 'hurt a broker', 'go on'] as const);
        if (next === 'wait') await restored;
        if (next === 'hurt a broker') await runRandomOutage(cluster, prng, 4_000);
      }

      async function disturb(): Promise<void> {
        const running = group.members.filter(
          ({ name, process }) => process.alive && !hurt.has(name),
        );
        const away = group.members.filter(({ process }) => !process.alive);
        const kinds: string[] = [];
        if (away.length > 0) kinds.push('join', 'join');
        if (running.length > 1) kinds.push('leave');
        if (!isGentle) kinds.push('broker');
        if (!isGentle && running.length > 0) kinds.push('member', 'member');
        if (kinds.length === 0) return;
        const kind = prng.pick(kinds);
        if (kind === 'broker') return runRandomOutage(cluster, prng, 4_000);
        const member = prng.pick(kind === 'join' ? away : running);
        if (kind === 'member') return hurtMember(member);
        note(kind, member);
        if (kind === 'join') member.boot();
        else await world.within(`${member.name} leaves`, 2 * LIVENESS_TIMEOUT_MS, member.stop());
      }

      await group.start(client);
      for (let round = prng.integer(4, 10); round > 0; round--) {
        await world.sleep(prng.integer(0, 3_000));
        await disturb();
        await group.checkCommitted(client);
      }
      await group.stopSending();
      await world.until('no member is hurt', () => hurt.size === 0, LIVENESS_TIMEOUT_MS);
      await group.finish(client);
      world.tally.acknowledged = group.sent;
      world.count('repeated', group.ledger.redeliveredCount);
    },
    { clockDrift: 0.005 },
  );
