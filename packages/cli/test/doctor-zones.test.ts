/** Compares the verdicts on zones with a model that tries every set of nodes that could commit something. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { brokerDescription, topicConfigEntry } from '@relevo/rpc/gen/client/admin';
import { partitionMetadata, topicMetadata } from '@relevo/rpc/gen/client/metadata';
import { diagnoseZones } from '#compiled/doctor/check-zones';
import { factsOf, nodeOf, voter } from './cluster-facts.ts';

const BROKERS = [1, 2, 3, 4, 5];
/** This node is only a controller. */
const WITNESS = 6;

const HEALTHY = {
  /** Node 1 has the first one. */
  zones: ['a', 'b', 'c', 'a', 'b', 'c'],
  voters: [1, 2, WITNESS],
  down: [] as number[],
  replicas: [1, 2, 3],
  minReplicas: 2,
  minRacks: 2,
};
type Layout = typeof HEALTHY;

function findingsOf(
  { zones, voters, down, replicas, minReplicas, minRacks }: Layout,
  name = 't',
  failure?: string,
) {
  const rackOf = (id: number) => ({ rack: zones[id - 1] ?? '' });
  const isr = replicas.filter((id) => !down.includes(id));
  const topic = topicMetadata({ name, partitions: [partitionMetadata({ replicas, isr })] });
  const config = [
    topicConfigEntry({ name: 'min.insync.replicas', value: `${minReplicas}` }),
    topicConfigEntry({ name: 'min.insync.racks', value: `${minRacks}` }),
  ];
  const cluster = {
    brokers: BROKERS.map((id) => brokerDescription({ id, ...rackOf(id) })),
    voters: voters.map((id) => voter(id, { silentForMs: down.includes(id) ? 60_000 : 0 })),
  };
  const facts = {
    topics: [{ topic, config }],
    voters: [nodeOf(WITNESS, { node: rackOf })],
    failure,
  };
  return diagnoseZones(factsOf({ cluster, given: { zones: facts } }));
}

const subsets = (ids: number[]): number[][] =>
  ids.reduce<number[][]>((sets, id) => sets.flatMap((set) => [set, [...set, id]]), [[]]);

function modelOf({ zones, voters, down, replicas, minReplicas, minRacks }: Layout, zone: string) {
  const isLost = (id: number) => zones[id - 1] === zone;
  const survives = (id: number) => !isLost(id) && !down.includes(id);
  const quorums = subsets(voters).filter((set) => 2 * set.length > voters.length);
  const ackSets = subsets(replicas)
    .filter((set) => set.length >= Math.min(minReplicas, replicas.length))
    .filter((set) => new Set(set.map((id) => zones[id - 1])).size >= minRacks);
  const isHit = replicas.some((id) => isLost(id) && !down.includes(id));
  const isGone = isHit && !replicas.some(survives);
  return {
    'stop the whole cluster': !quorums.some((set) => set.every(survives)),
    'could lose metadata': quorums.some((set) => set.every(isLost)),
    'only complete replicas': isGone,
    'stop writes': isHit && !isGone && !ackSets.some((set) => set.every(survives)),
    'acknowledges alone': !isGone && ackSets.some((set) => set.every(isLost)),
  };
}

test('each zone gets the verdicts of the model', async () => {
  const layouts = fc.record({
    zones: fc.array(fc.constantFrom('a', 'b', 'c'), { minLength: 6, maxLength: 6 }),
    voters: fc.subarray([...BROKERS, WITNESS], { minLength: 1 }),
    down: fc.subarray(BROKERS, { maxLength: 2 }),
    replicas: fc.subarray(BROKERS, { minLength: 1 }),
    minReplicas: fc.integer({ min: 1, max: 3 }),
    minRacks: fc.integer({ min: 1, max: 3 }),
  });
  const agrees = fc.property(layouts, (layout) => {
    // A cluster whose brokers share one zone gets no verdicts, as a test below shows.
    fc.pre(new Set(layout.zones.slice(0, BROKERS.length)).size > 1);
    const findings = findingsOf(layout);
    for (const id of new Set([...BROKERS, ...layout.voters])) {
      const zone = layout.zones[id - 1] ?? '';
      const text = JSON.stringify(
        findings.filter(({ subject }) => subject.startsWith(`zone ${zone}`)),
      );
      const model = modelOf(layout, zone);
      const said = Object.keys(model).map((verdict) => [verdict, text.includes(verdict)]);
      expect(Object.fromEntries(said)).toEqual(model);
      expect(text.includes('lose nothing')).toBe(!Object.values(model).includes(true));
    }
  });
  await fc.assert(agrees, { numRuns: 500 });
});

test('too few brokers for new topics are mentioned', () => {
  const [a, b] = findingsOf({ ...HEALTHY, zones: HEALTHY.zones.with(4, 'a') });
  expect(a?.found).toContain('new topics with more than 2 replicas');
  expect(b?.found).toBe('its loss would stop and lose nothing');
});

test('coordinators are named', () => {
  const [first] = findingsOf({ ...HEALTHY, down: [3] }, '__consumer_offsets');
  expect(first?.found).toContain('1 partition, with coordinators of groups: __consumer_offsets-0');
});

test('too few zones in sync is a failure, also if there is only one zone', () => {
  expect(findingsOf({ ...HEALTHY, zones: HEALTHY.zones.map(() => 'a') })).toMatchObject([
    { status: 'fail', found: expect.stringContaining('rejected by 1 partition: t-0') },
  ]);
});

test('what is unknown is a warning', () => {
  const [first] = findingsOf({ ...HEALTHY, zones: HEALTHY.zones.slice(0, -1) });
  expect(first?.found).toContain('the zone of node 6 is unknown');
  expect(findingsOf(HEALTHY, 't', 'no answer')).toMatchObject([
    { status: 'warn', found: expect.stringContaining('unknown: no answer') },
  ]);
});
