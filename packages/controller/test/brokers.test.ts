import { describe, expect, test } from 'vitest';
import type { RegisterBroker } from '#compiled/commands';
import { countLeadershipsToMove } from '#compiled/brokers/broker-commands';
import { decideControllerCommand } from '#compiled/decide';
import { isBrokerEligibleToLead } from '#compiled/image';
import { metadataViolationsOf } from '#compiled/metadata/invariants';
import { replayMetadataRecords } from '#compiled/replay';
import { logIndex, term } from '@relevo/base/ids';
import { Cluster, DEFAULTS, id, ids, registration } from './cluster.ts';

const three = (): Cluster => new Cluster().start(1, 2, 3);
const onAll = { assignment: [ids(1, 2, 3)] };

describe('registration', () => {
  test('a new broker starts fenced, with a new epoch', () => {
    const cluster = new Cluster();
    expect(cluster.register(1)).toBe(1);
    expect(cluster.register(2)).toBe(2);
    expect(isBrokerEligibleToLead(cluster.image, id(1))).toBe(false);
    expect(cluster.unfence(1)).toBe(true);
    expect(cluster.unfence(1)).toBe(false);
    expect(isBrokerEligibleToLead(cluster.image, id(1))).toBe(true);
  });

  test('the same incarnation gets the same epoch, and nothing is written', () => {
    const cluster = three();
    const entries = cluster.log.length;
    expect(cluster.register(2)).toBe(cluster.epoch(2));
    expect(cluster.log.length).toBe(entries);
    expect(isBrokerEligibleToLead(cluster.image, id(2))).toBe(true);
  });

  test('another incarnation is refused while the first is alive, and accepted when it is gone', () => {
    const cluster = three();
    const other = registration(2, { incarnationId: 'another' });
    expect(cluster.refusal(other)).toBe('DUPLICATE_BROKER_REGISTRATION');
    expect(cluster.run({ ...other, predecessorGone: true }).brokerEpoch).toBe(4);
    expect(cluster.image.brokers.get(id(2))?.fenced).toBe(true);
  });

  describe('with an old copy of its data directory', () => {
    const start = (number: number): string => `${number}.${String(number).padStart(22, 'i')}`;
    const starts = (...numbers: number[]): Partial<RegisterBroker> => ({
      incarnationId: start(numbers.at(-1) ?? 0),
      incarnations: numbers.map(start),
      predecessorGone: true,
    });

    test('is refused: the last registered start is missing in the directory', () => {
      const cluster = three();
      cluster.run(registration(1, starts(1, 2, 3)));
      const own = `3.${'o'.repeat(22)}`;
      const older = {
        ...starts(1, 2),
        incarnationId: own,
        incarnations: [start(1), start(2), own],
      };
      expect(cluster.refusal(registration(1, older))).toBe('OLDER_DATA_DIRECTORY');
      expect(cluster.refusal(registration(1, starts(1, 2)))).toBe('OLDER_DATA_DIRECTORY');
    });

    test('is accepted after starts that never registered', () => {
      const cluster = three();
      cluster.run(registration(1, starts(1, 2, 3)));
      cluster.run(registration(1, starts(1, 2, 3, 4, 5, 6)));
      // After so many starts, the directory no longer lists the last registered one.
      expect(cluster.run(registration(1, starts(207, 208))).brokerEpoch).toBeGreaterThan(5);
    });

    test('is accepted with another disk, or if an older version registered it', () => {
      const cluster = three();
      cluster.run(registration(1, starts(1, 2)));
      cluster.run(registration(2, starts(1, 2, 3)));
      cluster.run(registration(2, { ...starts(1), directoryId: 'a new disk' }));
    });
  });

  test('a broker of another cluster is refused', () => {
    expect(three().refusal(registration(4, { clusterId: 'other' }))).toBe(
      'INCONSISTENT_CLUSTER_ID',
    );
  });

  test('a restarted broker loses its leaderships in the same decision, but stays in sync', () => {
    const cluster = three();
    cluster.create('t', onAll);
    cluster.restart(1);
    expect(cluster.show('t')).toBe('1 2* 3 e1 v1');
    expect(cluster.log.at(-1)?.map((record) => record.kind)).toEqual([
      'partitionChange',
      'brokerRegistration',
    ]);
  });

  test('a broker that crashed with flush.mode=os leaves the in-sync sets in the same decision (K8)', () => {
    const cluster = three();
    cluster.create('t', { ...onAll, config: new Map([['flush.mode', 'os']]) });
    cluster.restart(1);
    expect(cluster.show('t')).toBe('(1) 2* 3 e1 v1');
    cluster.restart(2, { wasCleanShutdown: true });
    expect(cluster.show('t')).toBe('(1) 2 3* e2 v2');
  });

  test('after a restart of the whole cluster, every intact in-sync replica can lead', () => {
    for (const damaged of [[3], [2], [1], [1, 2], [2, 3], [3, 1]]) {
      const cluster = three();
      cluster.create('t', onAll);
      for (const broker of [1, 2, 3]) cluster.restart(broker);
      expect(cluster.partition('t').isr).toEqual(ids(1, 2, 3));
      for (const broker of [1, 2, 3]) cluster.unfence(broker);
      for (const broker of damaged) cluster.report('t', broker);
      const { leader, isr, uncleanEpoch } = cluster.partition('t');
      expect(damaged).not.toContain(leader);
      expect(isr.filter((member) => damaged.includes(member))).toEqual([]);
      expect(leader).toBeGreaterThan(0);
      expect(uncleanEpoch).toBe(-1);
    }
  });

  test('a broker that registered and then went silent leaves the in-sync sets', () => {
    const cluster = three();
    cluster.create('t', onAll);
    cluster.restart(1);
    expect(cluster.fence(1)).toBe(true);
    expect(cluster.show('t')).toBe('(1) 2* 3 e1 v2');
    expect(cluster.fence(1)).toBe(false);
  });

  test('the last in-sync replica stays in the set and leads again when it is back', () => {
    const cluster = three();
    cluster.create('t', onAll);
    cluster.fence(2);
    cluster.fence(3);
    cluster.register(1, {
      incarnationId: 'second',
      predecessorGone: true,
      wasCleanShutdown: false,
    });
    expect(cluster.show('t')).toBe('1 (2) [3] e1 v3');
    cluster.unfence(2);
    expect(cluster.show('t')).toBe('1 (2) [3] e1 v3');
    cluster.unfence(1);
    expect(cluster.show('t')).toBe('1* (2) [3] e2 v4');
  });

  test('after a crash with flush.mode=os, the last in-sync replica leads, but the election is unclean', () => {
    for (const [flush, uncleanEpoch] of [
      ['sync', -1],
      ['os', 2],
    ] as const) {
      const cluster = three();
      const config = new Map([
        ['flush.mode', flush],
        ['min.insync.replicas', '1'],
      ]);
      cluster.create('t', { ...onAll, config });
      cluster.create('u', { ...onAll, config });
      expect(cluster.propose('t', [1])).toBe('NONE');
      cluster.fence(1);
      cluster.register(1, {
        incarnationId: 'second',
        predecessorGone: true,
        wasCleanShutdown: false,
      });
      cluster.unfence(1);
      expect(cluster.partition('t')).toMatchObject({ leader: 1, isr: [1], uncleanEpoch });
      expect(cluster.partition('u')).toMatchObject({ isr: [2, 3], uncleanEpoch: -1 });
    }
  });

  test('the last in-sync replica does not lead if it returns with another disk', () => {
    const cluster = three();
    cluster.create('t', onAll);
    cluster.fence(2);
    cluster.fence(3);
    const wiped = { incarnationId: 'second', directoryId: 'new disk', predecessorGone: true };
    cluster.register(1, wiped);
    cluster.unfence(1);
    cluster.unfence(2);
    expect(cluster.show('t')).toBe('(1) (2) [3] e1 v3');
    const set = new Map([['unclean.leader.election.enable', 'true']]);
    cluster.run({ kind: 'alterTopicConfig', topic: 't', set, unset: [] });
    expect(cluster.show('t')).toBe('1* (2) (3) e2 v4');
    expect(cluster.partition('t').uncleanEpoch).toBe(2);
  });

  test('if the last in-sync replica has lost its disk, one with all acknowledged records leads', () => {
    const cluster = three();
    cluster.create('t', onAll);
    cluster.fence(2);
    cluster.fence(3);
    cluster.restart(1, { directoryId: 'new disk' });
    cluster.unfence(3);
    expect(cluster.show('t')).toBe('(1) (2) 3* e2 v4');
    expect(cluster.partition('t').uncleanEpoch).toBe(-1);
  });
});

describe('fencing', () => {
  test('moves all leaderships and shrinks all in-sync sets in one decision', () => {
    const cluster = three();
    cluster.create('t', onAll);
    cluster.create('u', { assignment: [ids(2, 3, 1)] });
    cluster.fence(1);
    expect(cluster.show('t')).toBe('(1) 2* 3 e1 v1');
    expect(cluster.show('u')).toBe('2* 3 (1) e0 v1');
    cluster.fence(2);
    expect(cluster.show('t')).toBe('(1) [2] 3* e2 v2');
    cluster.fence(3);
    expect(cluster.show('t')).toBe('(1) [2] 3 e3 v3');
    expect(cluster.image.brokers.get(id(3))?.fenced).toBe(true);
  });

  test('several brokers at once keeps all of them eligible', () => {
    const cluster = three();
    cluster.create('t', onAll);
    cluster.fence(1, 2);
    expect(cluster.show('t')).toBe('[1] [2] 3* e1 v1');
    cluster.report('t', 3);
    cluster.report('t', 2);
    cluster.unfence(1);
    expect(cluster.show('t')).toBe('1* (2!) (3!) e3 v4');
    expect(cluster.partition('t').uncleanEpoch).toBe(-1);
  });

  test('the only live member does not change the in-sync set, and there is no leader', () => {
    const cluster = three();
    cluster.create('t', onAll);
    cluster.restart(1);
    cluster.restart(2);
    cluster.fence(3);
    expect(cluster.show('t')).toBe('1 2 3 e3 v3');
    cluster.unfence(2);
    expect(cluster.show('t')).toBe('1 2* 3 e4 v4');
  });

  test('a broker that returns is not in sync, and leads only partitions without another leader', () => {
    const cluster = three();
    cluster.create('t', onAll);
    cluster.create('alone', { assignment: [ids(1)] });
    cluster.fence(1);
    expect(cluster.show('alone')).toBe('1 e1 v1');
    cluster.unfence(1);
    expect(cluster.show('t')).toBe('(1) 2* 3 e1 v1');
    expect(cluster.show('alone')).toBe('1* e2 v2');
  });

  test('with an old epoch changes nothing', () => {
    const cluster = three();
    const stale = { kind: 'fenceBrokers', brokers: [cluster.named(1)] } as const;
    cluster.register(1, { incarnationId: 'second', predecessorGone: true });
    cluster.unfence(1);
    expect(cluster.run(stale).changed).toBe(false);
    expect(isBrokerEligibleToLead(cluster.image, id(1))).toBe(true);
  });

  test('an unclean election follows at once if it is allowed', () => {
    const cluster = three();
    const config = new Map([
      ['unclean.leader.election.enable', 'true'],
      ['min.insync.replicas', '1'],
    ]);
    cluster.create('t', { ...onAll, config });
    expect(cluster.propose('t', [1])).toBe('NONE');
    cluster.fence(1);
    expect(cluster.show('t')).toBe('(1) 2* (3) e1 v2');
    expect(cluster.partition('t').uncleanEpoch).toBe(1);
  });
});

describe('controlled shutdown', () => {
  test('the broker loses its leaderships, leaves the in-sync sets, and can exit', () => {
    const cluster = three();
    cluster.create('t', onAll);
    cluster.create('u', { assignment: [ids(2, 1, 3)] });
    cluster.shutDown(1);
    expect(cluster.show('t')).toBe('(1) 2* 3 e1 v1');
    expect(cluster.show('u')).toBe('2* (1) 3 e0 v1');
    expect(countLeadershipsToMove(cluster.image, id(1))).toBe(0);
    expect(cluster.shutDown(1)).toBe(false);
  });

  test('the broker keeps leading until another replica is in sync', () => {
    const cluster = three();
    cluster.create('t', onAll);
    expect(cluster.propose('t', [1])).toBe('NONE');
    cluster.shutDown(1);
    expect(cluster.show('t')).toBe('1* [2] [3] e0 v1');
    expect(countLeadershipsToMove(cluster.image, id(1))).toBe(1);
    expect(cluster.propose('t', [1, 3])).toBe('NEW_LEADER_ELECTED');
    expect(cluster.show('t')).toBe('1 (2) 3* e1 v2');
    cluster.shutDown(1);
    expect(cluster.show('t')).toBe('[1] (2) 3* e1 v3');
    expect(countLeadershipsToMove(cluster.image, id(1))).toBe(0);
  });

  test('partitions without another replica do not delay it', () => {
    const cluster = three();
    cluster.create('alone', { assignment: [ids(1)] });
    cluster.shutDown(1);
    expect(cluster.show('alone')).toBe('1* e0 v0');
    expect(countLeadershipsToMove(cluster.image, id(1))).toBe(0);
    cluster.fence(1);
    expect(cluster.show('alone')).toBe('1 e1 v1');
  });
});

describe('a decision of which only a part was written', () => {
  test('every prefix keeps the invariants, and the next controller completes it', () => {
    const cluster = three();
    for (const name of ['a', 'b', 'c', 'd']) cluster.create(name, { partitions: 3 });
    cluster.create('alone', { assignment: [ids(1), ids(1)] });
    const fence = decideControllerCommand(
      cluster.image,
      { kind: 'fenceBrokers', brokers: [cluster.named(1)] },
      DEFAULTS,
    );
    cluster.fence(1);
    const unfence = decideControllerCommand(
      cluster.image,
      { kind: 'unfenceBroker', ...cluster.named(1) },
      DEFAULTS,
    );
    expect(unfence.records.length).toBe(3);
    for (const { from, records } of [
      { from: three0(), records: fence.records },
      { from: cluster.image, records: unfence.records },
    ]) {
      for (let cut = 0; cut <= records.length; cut++) {
        const at = { index: logIndex(from.index + 1), term: term(1) };
        expect(
          metadataViolationsOf(replayMetadataRecords(from, records.slice(0, cut), at).image),
        ).toEqual([]);
      }
    }
    cluster.apply(unfence.records.slice(0, 1));
    expect(cluster.partition('alone', 1).leader).toBe(-1);
    cluster.run({ kind: 'activate', clusterId: 'test' });
    expect(cluster.partition('alone', 1).leader).toBe(1);

    function three0(): typeof cluster.image {
      const again = three();
      for (const name of ['a', 'b', 'c', 'd']) again.create(name, { partitions: 3 });
      again.create('alone', { assignment: [ids(1), ids(1)] });
      return again.image;
    }
  });

  test('a controller of another cluster cannot use this log', () => {
    expect(three().refusal({ kind: 'activate', clusterId: 'other' })).toBe(
      'INCONSISTENT_CLUSTER_ID',
    );
  });

  test('a log that --force-new-cluster continues gives leaders epochs that nobody has used (P2)', () => {
    const cluster = three();
    cluster.create('orders', { partitions: 2 });
    const before = cluster.partition('orders', 0);
    cluster.run({ kind: 'activate', clusterId: 'test', mayLackEpochs: true });
    const after = cluster.partition('orders', 0);
    expect(after).toMatchObject({ leader: before.leader, isr: before.isr });
    expect(after.leaderEpoch).toBe(before.leaderEpoch + 1_000_000);
  });
});
