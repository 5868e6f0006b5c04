/** Planned restarts, after which each pod has a new address. Clients must hardly notice them. */
import assert from 'node:assert/strict';
import { POLL_MS, eventually } from '../lib/kubernetes.ts';
import { underLoad, type Load } from '../lib/load.ts';
import type { Release } from '../lib/release.ts';
import type { Releases } from '../lib/releases.ts';

/** A write of the SDK may take longer only if one of librdkafka does too. */
const WRITE_MS_MAX = 1000;

/** The setting is the one that the page's console needs, so the scenario `console` restarts nothing after this one. */
export async function changedSetting(releases: Releases): Promise<void> {
  const release = await releases.shared();
  let noticed = 0;
  await underLoad(release, async (load) => {
    const begin = () => release.type('api=true');
    noticed = await measure(release, load, helmUpgrade(begin));
  });
  assertUnnoticed(noticed);
}

/** An upgrade restarts three brokers, and a deletion one. */
export const plannedRestarts =
  ({ upgrades, deletions }: { upgrades: number; deletions: number }) =>
  async (releases: Releases): Promise<void> => {
    const release = await releases.shared();
    let noticed = 0;
    await underLoad(release, async (load) => {
      for (let round = 0; round < upgrades; round++) {
        const settings = { 'log.retention.ms': String(Date.now()) };
        const begin = () => release.upgrade({ settings });
        noticed += await measure(release, load, helmUpgrade(begin));
      }
      for (let round = 0; round < deletions; round++) {
        // Every other deletion hits the active controller.
        const broker = ((await release.describe()).controllerId + (round % 2)) % 3;
        const begin = () => release.deletePod(broker);
        noticed += await measure(release, load, { name: 'delete pod', brokers: [broker], begin });
      }
    });
    assertUnnoticed(noticed);
  };

const assertUnnoticed = (noticed: number): void =>
  assert.equal(noticed, 0, `${noticed} restarts held up the SDK or fenced a healthy broker`);

interface Change {
  readonly name: string;
  /** The brokers that it restarts, in their order. */
  readonly brokers: readonly number[];
  readonly begin: () => Promise<unknown>;
}

const helmUpgrade = (begin: Change['begin']): Change => ({
  name: 'helm upgrade',
  brokers: [2, 1, 0],
  begin,
});

/** Prints a line for each restart, which lasts until the next pod is told to stop. Returns how many were noticed. */
async function measure(release: Release, load: Load, change: Change): Promise<number> {
  const [before, pods] = [await release.healthy(), await release.pods()];
  const startsMs = [Date.now()];
  const noteStops = async (): Promise<void> => {
    for (const broker of change.brokers.slice(1)) {
      await eventually(`pod ${broker} to stop`, async () => {
        const { uid, deletionTimestamp } = (await release.pod(broker)).metadata;
        return deletionTimestamp !== undefined || uid !== pods[broker]?.metadata.uid;
      });
      startsMs.push(Date.now() - POLL_MS);
    }
  };
  await Promise.all([change.begin(), noteStops()]);
  await release.healthy();
  await load.flows();
  startsMs.push(Date.now());
  await load.flows();

  const fencings = release.logs.events().filter(({ event }) => event === 'broker fenced');
  let noticed = 0;
  for (const [index, broker] of change.brokers.entries()) {
    assert.notEqual((await release.pod(broker)).status.podIP, pods[broker]?.status.podIP);
    const [fromMs = 0, toMs = 0] = startsMs.slice(index);
    const stoppedEpoch = Number(before.brokers.find(({ id }) => id === broker)?.brokerEpoch);
    const fenced = fencings
      .filter(({ time }) => Date.parse(time) >= fromMs && Date.parse(time) < toMs)
      .filter((each) => each.broker !== broker || each.brokerEpoch !== stoppedEpoch)
      .map((each) => `${each.broker} at ${each.time}`);
    const sdkMs = load.longestMs('sdk', fromMs, toMs);
    const librdkafkaMs = load.longestMs('librdkafka', fromMs, toMs);
    const isNoticed = fenced.length > 0 || sdkMs > Math.max(WRITE_MS_MAX, librdkafkaMs);
    if (isNoticed) noticed++;
    console.log(
      `  ${new Date(fromMs).toISOString()} ${change.name}, broker ${broker}, ${Math.round((toMs - fromMs) / 1000)} s: ` +
        `SDK ${sdkMs} ms, librdkafka ${librdkafkaMs} ms, healthy brokers fenced: ${fenced.join(', ') || 'none'}` +
        (isNoticed ? ' (NOTICED)' : ''),
    );
  }
  return noticed;
}
